# Installs what is missing. It never changes an installed version: that is upgrade.yml's, which looks
# after the cluster meanwhile. The first line of what this asks is the version, empty without the package.
- name: Query the installed version
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        version() { dpkg-query --show --showformat='${db:Status-Status} ${Version}' "$1" 2>/dev/null | sed -n 's/^installed //p'; }
        echo "$(version invoke-kv)"
        . /etc/os-release
        # It has a libraft0 that is too old for safety; the package refuses it.
        if [ "$VERSION_CODENAME" = bookworm ] && dpkg --compare-versions "$(version libraft0)" lt 0.22; then
          echo needs backports
        fi
  register: invoke_kv_query
  changed_when: false
  check_mode: false

- name: Configure the package repository
  ansible.builtin.include_tasks: repository.yml
  when: invoke_kv_repository | length > 0

- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: invoke_kv_installed | length == 0

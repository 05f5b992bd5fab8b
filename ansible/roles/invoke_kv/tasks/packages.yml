# Installs missing packages. Only upgrade.yml changes an installed version, because it also keeps the cluster available.
# The first line of the query's output is the installed version, or empty if there is none.
- name: Query the installed version
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        version() { dpkg-query --show --showformat='${db:Status-Status} ${Version}' "$1" 2>/dev/null | sed -n 's/^installed //p'; }
        echo "$(version invoke-kv)"
        . /etc/os-release
        # The libraft0 of Debian 12 has safety bugs, so the package requires a newer one.
        if [ "$VERSION_CODENAME" = bookworm ] && dpkg --compare-versions "$(version libraft0)" lt 0.22; then
          echo needs backports
        fi
  register: invoke_kv_query
  changed_when: false
  check_mode: false

- name: Configure the package repository
  ansible.builtin.include_tasks: repository.yml
  when: invoke_kv_repository | length > 0

- name: Create the user of the service
  ansible.builtin.import_tasks: user.yml

- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: invoke_kv_installed | length == 0

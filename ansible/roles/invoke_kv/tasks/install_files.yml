# Installs invoke_kv_package_files, which stay on the host: a rollback needs those of before.
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/cache/invoke-kv/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  loop: "{{ invoke_kv_package_files }}"

- name: Check that the packages fit the host
  ansible.builtin.import_tasks: check_fit.yml
  vars:
    invoke_kv_to_check: &files "{{ invoke_kv_package_files | map('basename') | map('regex_replace', '^', '/var/cache/invoke-kv/') | list }}"

# apt-get rather than the module: all files in one go, with what they depend on. dpkg first ends what it was in the
# middle of when an earlier run was cut off.
- name: Install the packages
  ansible.builtin.command:
    argv: "{{ ['sh', '-euc', script, 'sh'] + files }}"
  vars:
    script: |
      dpkg --force-confdef --force-confold --configure -a
      apt-get install -y -q --no-install-recommends -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
    files: *files
  environment:
    DEBIAN_FRONTEND: noninteractive
  changed_when: true

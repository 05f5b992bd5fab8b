# Installs invoke_kv_package_files. The files stay on the host for a later rollback.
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

# Unlike the apt module, apt-get installs all files and their dependencies together. dpkg first finishes any
# installation that was interrupted.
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

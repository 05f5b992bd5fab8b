# Copies invoke_kv_package_files to the host. They are stored by version, because a rollback needs the earlier packages.
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item.item }}"
    dest: "/var/cache/invoke-kv/{{ item.stdout.split(' ')[:3] | join('_') }}.deb"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  loop: "{{ invoke_kv_files.results }}"
  loop_control:
    label: "{{ item.item }}"

- name: Record the package paths
  ansible.builtin.set_fact:
    invoke_kv_brought: "{{ names | map('regex_replace', '^(.*)$', '/var/cache/invoke-kv/\\1.deb') | list }}"
    invoke_kv_provides: "{{ invoke_kv_files.results | map(attribute='stdout') | select('match', 'invoke-kv ') | first }}"
  vars:
    names: "{{ invoke_kv_files.results | map(attribute='stdout') | map('regex_replace', '^(\\S+) (\\S+) (\\S+) .*$', '\\1_\\2_\\3') | list }}"

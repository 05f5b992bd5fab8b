# Moves a stopped node's data to another directory. The data is never deleted, because it may be the last copy.
- name: Move the old data to a timestamped directory
  ansible.builtin.script: set-aside move {{ invoke_kv_data_dir }} {{ invoke_kv_beside }} {{ invoke_kv_aside }}
  register: invoke_kv_moved
  changed_when: "'set aside' in invoke_kv_moved.stdout | default('')"

- name: Create an empty data directory
  ansible.builtin.file:
    path: "{{ invoke_kv_data_dir }}"
    state: directory
    owner: invoke-kv
    group: invoke-kv
    mode: "0750"

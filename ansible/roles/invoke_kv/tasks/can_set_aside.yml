# Before anything is stopped. state.yml comes first. Where the data comes back, it has to fit twice.
- name: Check that the old data can be preserved on the same disk
  ansible.builtin.script: >-
    set-aside {{ 'room' if invoke_kv_comes_back | default(true) | bool else 'way' }} {{ invoke_kv_data_dir }} {{ invoke_kv_beside }}
  changed_when: false
  check_mode: false

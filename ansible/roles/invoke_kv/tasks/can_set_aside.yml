# Include this file after state.yml and before any node is stopped. If the node will receive its data again, the disk
# must have space for both copies.
- name: Check that the old data can be preserved on the same disk
  ansible.builtin.script: >-
    set-aside {{ 'room' if invoke_kv_comes_back | default(true) | bool else 'way' }} {{ invoke_kv_data_dir }} {{ invoke_kv_beside }}
  changed_when: false
  check_mode: false

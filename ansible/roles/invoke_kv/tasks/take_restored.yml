- name: Activate the restored data
  ansible.builtin.script: set-aside bring {{ invoke_kv_data_dir }} {{ invoke_kv_beside }} restored

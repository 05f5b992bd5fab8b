- name: Restore the node's data from the backup
  ansible.builtin.command: >-
    runuser -u invoke-kv -- invoke-kvd restore {{ invoke_kv_beside }}restore
    --config {{ invoke_kv_etc }}/invoke-kvd.conf
  args:
    creates: "{{ invoke_kv_data_dir }}/identity"

- name: Remove the copy of the backup
  ansible.builtin.file:
    path: "{{ invoke_kv_beside }}restore"
    state: absent

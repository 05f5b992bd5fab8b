# If the recovery fails, a second attempt can start from this copy.
- name: Keep a copy of the original data
  ansible.builtin.script: set-aside copy {{ invoke_kv_data_dir }} {{ invoke_kv_beside }} recovered

- name: Recover a single-node cluster
  ansible.builtin.command: >-
    runuser -u invoke-kv -- invoke-kvd recover --config {{ invoke_kv_etc }}/invoke-kvd.conf --i-accept-data-loss
  changed_when: true

# Waits until all nodes agree that every voter of every shard has caught up, so that one node can be stopped safely. It
# does not wait for replica moves.
- name: Wait until the cluster is healthy
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--wait-healthy', '--within', invoke_kv_wait_s ~ 's'] }}"
  changed_when: false
  when: not ansible_check_mode

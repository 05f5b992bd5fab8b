# Goes on once every node but readers is a caught-up voter of every shard, by its own word and by that of all others:
# then one more can be stopped.
- name: Wait until the cluster is well
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--wait-healthy', '--within', invoke_kv_wait_s ~ 's'] }}"
  changed_when: false
  when: not ansible_check_mode

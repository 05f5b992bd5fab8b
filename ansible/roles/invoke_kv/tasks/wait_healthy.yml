# Goes on once every shard has all its voters, caught up by their own word and by that of all others: then one more
# can be stopped. A shard that moves is not waited for.
- name: Wait until the cluster is healthy
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--wait-healthy', '--within', invoke_kv_wait_s ~ 's'] }}"
  changed_when: false
  when: not ansible_check_mode

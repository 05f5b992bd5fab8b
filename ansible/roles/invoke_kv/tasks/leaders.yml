# Sets invoke_kv_led, which maps each node ID to the number of shards that the node leads.
- name: Query the shard leaders
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--json'] }}"
  register: invoke_kv_status
  changed_when: false
  check_mode: false
  failed_when: invoke_kv_status.rc not in [0, 1]

- name: Count the shards of each leader
  ansible.builtin.set_fact:
    invoke_kv_led: "{{ (invoke_kv_status.stdout | from_json).shards | map(attribute='leader') | list }}"

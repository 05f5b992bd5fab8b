# Sets invoke_kv_corrupt_nodes to the IDs of the nodes that have a quarantined replica. The list is empty if
# the status cannot be read, or if the command line is too old to report reason codes.
- name: Look for corrupt replicas
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--json'] }}"
  register: invoke_kv_corruption
  changed_when: false
  failed_when: false
  check_mode: false

- name: List the nodes with corrupt replicas
  ansible.builtin.set_fact:
    invoke_kv_corrupt_nodes: >-
      {{ (invoke_kv_corruption.stdout | default('{}', true) | from_json).details | default([])
      | selectattr('code', 'equalto', 'replica_corrupt') | map(attribute='parameters.node') | list }}

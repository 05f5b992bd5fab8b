# Checks that the host `node` can be replaced while the nodes of the group invoke_kv_failed are not working.
# This runs before the node is stopped, because the operator may have named the wrong host.
- name: Read the cluster status
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status'] }}"
  register: invoke_kv_status
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the node has failed and that every shard has a leader without it
  ansible.builtin.assert:
    that:
      - not hostvars[node].invoke_kv_is_running or hostvars[node].invoke_kv_is_blank
      - invoke_kv_status.rc in [0, 1]
    fail_msg: >-
      Cannot replace {{ node }}: it is still a running member, or a shard has no quorum without it.
      Other nodes have failed: {{ groups.invoke_kv_failed | join(', ') }}. Repair or replace those first. If quorum is
      permanently lost, use restore.yml. Nothing was changed
    quiet: true

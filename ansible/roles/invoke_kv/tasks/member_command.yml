# Runs the membership command invoke_kv_member_command, and waits until the change is complete.
- name: Change the cluster membership
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + invoke_kv_member_command }}"
  register: invoke_kv_command
  changed_when: invoke_kv_command.rc == 0
  until: invoke_kv_command.rc == 0 or is_gone or cannot_drain
  failed_when: invoke_kv_command.rc != 0 and not is_gone and not cannot_drain
  retries: 3
  delay: 5
  when: not ansible_check_mode
  vars:
    # An interrupted run has already removed the node, and some nodes no longer list it.
    is_gone: >-
      {{ invoke_kv_member_command[1] in ['drain', 'remove'] and invoke_kv_command.stderr | default('') is search(invoke_kv_reasons.unknown_node) }}
    # A drain is refused if the node is no longer a member, if placement is not active yet, or if too few nodes would
    # remain for all replicas. The `remove` command that follows decides whether the node can leave.
    cannot_drain: >-
      {{ 'drain' in invoke_kv_member_command and
      invoke_kv_command.stderr | default('') is search(invoke_kv_reasons.cannot_drain) }}

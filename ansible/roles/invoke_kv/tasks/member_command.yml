# Gives a command about members, invoke_kv_member_command, which waits until it is carried out.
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
    # An earlier run that was cut off had removed the node, and some of the others have forgotten it.
    is_gone: >-
      {{ invoke_kv_member_command[1] in ['drain', 'remove'] and invoke_kv_command.stderr | default('') is search(invoke_kv_reasons.unknown_node) }}
    # It is no member any more, shards are not placed yet, or they will have fewer replicas: `remove` decides.
    cannot_drain: >-
      {{ 'drain' in invoke_kv_member_command and
      invoke_kv_command.stderr | default('') is search(invoke_kv_reasons.cannot_drain) }}

# Read replicas do not take part in a bootstrap or a restore, so they are added afterwards.
- name: Add each read replica
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'add', item.id | string] }}"
  loop: "{{ invoke_kv_members | selectattr('role', 'equalto', 'reader') | list }}"
  loop_control:
    label: "{{ item.host }}"
  register: invoke_kv_added
  until: invoke_kv_added.rc == 0
  retries: 6
  delay: 5
  changed_when: true
  run_once: true
  when: not ansible_check_mode

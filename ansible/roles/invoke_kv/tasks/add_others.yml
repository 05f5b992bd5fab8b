- name: Wait until the node serves requests
  ansible.builtin.command: timeout {{ invoke_kv_wait_s }} systemctl start invoke-kv.service
  changed_when: false
  when: not ansible_check_mode

- name: Add each remaining node
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'add', item.id | string] }}"
  loop: "{{ invoke_kv_members | rejectattr('host', 'equalto', inventory_hostname) | list }}"
  loop_control:
    label: "{{ item.host }}"
  register: invoke_kv_added
  until: invoke_kv_added.rc == 0
  retries: 6
  delay: 5
  changed_when: true
  when: not ansible_check_mode

# Waits until the cluster serves all projects. Unlike wait_healthy.yml, it tolerates a missing node.
- name: Wait until the cluster serves requests
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status'] }}"
  register: invoke_kv_status
  until: invoke_kv_status.rc in [0, 1]
  retries: "{{ [invoke_kv_wait_s | int // 3, 1] | max }}"
  delay: 3
  failed_when: invoke_kv_status.rc not in [0, 1]
  changed_when: false
  when: not ansible_check_mode

# Restarts this node once the cluster can tolerate its absence, and waits for it to recover before the next node
# restarts.
- name: Wait until it is safe to stop the node
  ansible.builtin.import_tasks: wait_healthy.yml

# The task waits until the node reports readiness, so that later checks reach the new process.
- name: Restart the node
  ansible.builtin.command: "{{ item }}"
  loop:
    - systemctl daemon-reload
    - timeout {{ invoke_kv_wait_s }} systemctl restart invoke-kv.service
  changed_when: true

- name: Clear the pending-restart flag
  ansible.builtin.file:
    path: "{{ invoke_kv_restart_mark }}"
    state: absent
  changed_when: false

- name: Wait until the node has caught up
  ansible.builtin.import_tasks: wait_healthy.yml

# Restarts this node: only when the cluster can spare it, and no other before it is well again.
- name: Wait until it is safe to stop the node
  ansible.builtin.import_tasks: wait_healthy.yml

# Until it says that it is ready: what is asked right after that is asked of the new process.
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

- name: Install and configure the node
  ansible.builtin.import_tasks: prepare.yml

- name: Reload the node's configuration
  ansible.builtin.import_tasks: reread.yml

# This task does not wait, because a new node becomes ready only after all other nodes have started.
- name: Start and enable the service
  ansible.builtin.systemd_service:
    name: invoke-kv.service
    enabled: true
    state: started
    no_block: true

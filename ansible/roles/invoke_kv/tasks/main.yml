- name: Install and configure the node
  ansible.builtin.import_tasks: prepare.yml

- name: Reload the node's configuration
  ansible.builtin.import_tasks: reread.yml

# It does not wait: a new node starts only when all the others have.
- name: Start and enable the service
  ansible.builtin.systemd_service:
    name: invoke-kv.service
    enabled: true
    state: started
    no_block: true

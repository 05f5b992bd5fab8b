# Creates an online backup of all shards, verifies it, and deletes old backups:
#
#   ansible-playbook -i inventory/prod backup.yml
#   ansible-playbook -i inventory/prod backup.yml --limit kv2.example.org    kept on that host
#
# The backup is created in invoke_kv_backup_dir/TIME on the first selected host whose node is running. If
# invoke_kv_backup_fetch_dir is set, the backup is copied to CLUSTER/TIME in that directory on the controller.
- name: Connect to the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Find the reachable hosts
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reach.yml

- name: Back up the cluster
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  vars:
    running: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('invoke_kv_is_running')
      | map(attribute='inventory_hostname') | list }}
  tasks:
    - name: Find out whether the node is running
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: state.yml

    - name: Check that at least one node is running
      ansible.builtin.assert:
        that: running | length > 0
        fail_msg: >-
          Cannot create a backup: no node is running on {{ ansible_play_hosts_all | join(', ') }}. Start the cluster first.
        quiet: true
      run_once: true # noqa run-once

    - name: Create a backup
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: backup.yml
      when: inventory_hostname == running | first

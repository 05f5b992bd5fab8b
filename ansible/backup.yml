# Backs all shards up while the cluster goes on, checks the backup, and removes old ones:
#
#   ansible-playbook -i inventory/prod backup.yml
#   ansible-playbook -i inventory/prod backup.yml --limit kv2.example.org    kept on that host
#
# It is made on the first host (of --limit) whose node runs, in invoke_kv_backup_dir/TIME, and copied to the
# controller's invoke_kv_backup_fetch_dir/CLUSTER/TIME when that is set. Each shard is an ordinary SQLite file.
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
    - name: Query the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: state.yml

    - name: Check that at least one node is running
      ansible.builtin.assert:
        that: running | length > 0
        fail_msg: no node runs on {{ ansible_play_hosts_all | join(', ') }}
        quiet: true
      run_once: true # noqa run-once

    - name: Create a backup
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: backup.yml
      when: inventory_hostname == running | first

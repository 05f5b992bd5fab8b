# Replaces a lost node with an empty one. Use it after a disk failure or corruption, or when a new host has
# taken over the name, address and node ID of a lost host in the inventory.
#
#   ansible-playbook -i inventory/prod replace-node.yml -e node=kv2.example.org
#
# All other nodes must be healthy. Any data that remains on the host is moved aside.
- name: Connect to the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Find the reachable hosts
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reach.yml
      vars:
        invoke_kv_needs_all: true

- name: Validate the request
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that the host is in the inventory
      ansible.builtin.assert:
        that:
          - node is defined and node in groups.invoke_kv
          - node in readers or groups.invoke_kv | difference(readers) | length >= 3
          - groups.invoke_kv | difference(ansible_play_hosts_all) | length == 0
        fail_msg: "pass -e node=HOST with a host of the group invoke_kv, without --limit; replacing a voter requires three voters"
        quiet: true
      run_once: true # noqa run-once
      vars:
        readers: >-
          {{ groups.invoke_kv | map('extract', hostvars) | selectattr('invoke_kv_role', 'defined')
          | selectattr('invoke_kv_role', 'equalto', 'reader') | map(attribute='inventory_hostname') | list }}

    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    # Before anything of the named one is stopped: it may be the wrong one.
    - name: Check that all other nodes are healthy
      ansible.builtin.assert:
        that: invoke_kv_is_running and not invoke_kv_is_blank
        fail_msg: >-
          {{ inventory_hostname }} is not running, and without {{ node }} the cluster could lose quorum. Check that
          -e node names the failed host. Nothing was changed
        quiet: true
      when: inventory_hostname != node

    - name: Check that the data can be moved aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: can_set_aside.yml
      when: inventory_hostname == node

- name: Set up the host
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install the packages
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: packages.yml

    - name: Stop the old node if it is running
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        state: stopped
      when: not ansible_check_mode

    - name: Move the node's data aside
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: replaced

- name: Retire the lost node's identity
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Remove the lost node from all shards
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: [cluster, replace, "{{ hostvars[node].invoke_kv_node_id | string }}"]
      run_once: true # noqa run-once

- name: Start the new node
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: invoke_kv
  post_tasks:
    - name: Wait until the node has caught up and votes
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml

    - name: Create the credentials of backup jobs and Prometheus
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: credentials.yml

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

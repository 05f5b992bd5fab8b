# Replaces a lost node with an empty one. Use it after a disk failure or corruption, or when a new host has
# taken over the name, address and node ID of a lost host in the inventory.
#
#   ansible-playbook -i inventory/prod replace-node.yml -e node=kv2.example.org
#
# Every shard must have a quorum without the node. If several nodes are lost, run the playbook for each one.
# Any data that remains on the host is moved aside.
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

- name: Validate the playbook arguments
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
        fail_msg: >-
          Cannot replace a node with these arguments. Pass -e node=HOST, where HOST is in the inventory group invoke_kv,
          and do not use --limit. A voter can be replaced only in a cluster of at least three voters.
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

    - name: Group the other nodes by their state
      ansible.builtin.group_by:
        key: "invoke_kv_{{ 'working' if invoke_kv_is_running and not invoke_kv_is_blank else 'failed' }}"
      changed_when: false
      when: inventory_hostname != node

    - name: Check that the replacement is safe although other nodes have failed
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: can_replace.yml
      when: groups.invoke_kv_failed is defined and inventory_hostname == (groups.invoke_kv_working | default([node])) | first

    - name: Look for corrupt replicas
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: corrupt_nodes.yml
      when: inventory_hostname in groups.invoke_kv_working | default([])

    # A shard may depend on the node for its quorum, or for its last healthy copy.
    - name: Check that no other node waits for a rebuild
      ansible.builtin.assert:
        that: invoke_kv_node_id | int not in invoke_kv_corrupt_nodes
        fail_msg: >-
          {{ inventory_hostname }} has a corrupt replica, whose shard may depend on {{ node }}. Wait for the rebuild. If no
          shard depends on {{ node }}, you can also stop that node and try again. Nothing was changed
        quiet: true
      when:
        - inventory_hostname in groups.invoke_kv_working | default([])
        - hostvars[node].invoke_kv_is_running and not hostvars[node].invoke_kv_is_blank

    - name: Check that the old data can be preserved on the same disk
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

- name: Remove the lost node's membership so that its replacement can join
  hosts: invoke_kv_working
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
    - name: Wait until the node has caught up and the cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      when: groups.invoke_kv_failed is not defined

    # The cluster stays degraded until the other failed nodes are replaced too.
    - name: Wait until the node has joined
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: [cluster, add, "{{ invoke_kv_node_id | string }}"]
      when: groups.invoke_kv_failed is defined

    - name: Create the credentials of backup jobs and Prometheus
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: credentials.yml

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

# Puts a node without data in the place of one that is lost: its disk failed, its files are damaged, or
# the whole host is gone and a new one has its name, address and number in the inventory.
#
#   ansible-playbook -i inventory/prod replace-node.yml -e node=kv2.example.org
#
# All other nodes must be well. Data that is still on the host is set aside.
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
        fail_msg: "give -e node=HOST, a host of the group invoke_kv, where three or more must vote, and no --limit"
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
          {{ inventory_hostname }} is not running, and without {{ node }} the cluster could lose quorum: is that the
          node that is lost? Nothing was changed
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

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

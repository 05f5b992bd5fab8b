# Puts a node without data in the place of one that is lost: its disk failed, its files are damaged, or
# the whole host is gone and a new one has its name, address and number in the inventory.
#
#   ansible-playbook -i inventory/prod replace-node.yml -e node=kv2.example.org
#
# All other nodes must be well. Data that is still on the host is set aside.
- name: Reach the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Find out who answers
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reach.yml
      vars:
        invoke_kv_needs_all: true

- name: Check what is asked for
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: The host is in the inventory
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

    - name: Look at the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    # Before anything of the named one is stopped: it may be the wrong one.
    - name: All other nodes are well enough to go on without it
      ansible.builtin.assert:
        that: invoke_kv_is_running and not invoke_kv_is_blank
        fail_msg: >-
          {{ inventory_hostname }} is no node that runs, and without {{ node }} too many would be missing: is that the
          node that is lost? Nothing was changed
        quiet: true
      when: inventory_hostname != node

    - name: Its data can be set aside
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

    - name: Stop what is left of the node
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        state: stopped
      when: not ansible_check_mode

    - name: Set its data aside
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: replaced

- name: Make what the lost node promised void
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Take the lost node out of all shards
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
    - name: Wait until it has all data and votes
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml

    - name: Try where backups go
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

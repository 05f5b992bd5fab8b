# Adds a host to a running cluster. First add it to the group invoke_kv, with a node ID that was never used:
#
#   ansible-playbook -i inventory/prod add-node.yml -e node=kv4.example.org
#
# The existing nodes do not restart. The new node catches up before it becomes a voter. With invoke_kv_replicas,
# shards move to it automatically, and may still be moving when the playbook ends.
- name: Connect to the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Find the reachable hosts
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reach.yml

- name: Validate the playbook arguments
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that the host is in the inventory and no host is excluded
      ansible.builtin.assert:
        that:
          - node is defined
          - node in groups.invoke_kv
          - groups.invoke_kv | difference(ansible_play_hosts_all + groups.invoke_kv_down | default([])) | length == 0
        fail_msg: >-
          Cannot add a node with these arguments. Pass -e node=HOST, where HOST is in the inventory group invoke_kv,
          and do not use --limit.
        quiet: true
      run_once: true # noqa run-once

    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    - name: Count the cluster's nodes
      ansible.builtin.command:
        argv: [invoke-kv, --config, /etc/invoke-kv/client.conf, cluster, status, --json]
      register: invoke_kv_status
      changed_when: false
      check_mode: false
      failed_when: invoke_kv_status.rc not in [0, 1]
      when: invoke_kv_is_running and not invoke_kv_is_blank

    # If all voters are running, any host that is empty or unreachable has not been added yet. Read replicas may be
    # down, and remain in the configuration of the other nodes.
    - name: Check that all nodes are running
      ansible.builtin.assert:
        that: node in ansible_play_hosts_all and running | difference(readers) | length >= voters | int > 0
        fail_msg: >-
          {% if node not in ansible_play_hosts_all %}
          Cannot add {{ node }} because it is unreachable: {{ hostvars[node].invoke_kv_reached.msg | default('') | trim }}.
          {% else %}
          Cannot add {{ node }}: every voter of the existing cluster must be running and listed in the inventory.
          Hosts without a running member: {{ groups.invoke_kv | difference(running + readers + [node]) | join(', ') or 'none' }}.
          Repair the existing nodes or complete the inventory first.
          {% endif %}
          Nothing was changed
        quiet: true
      run_once: true # noqa run-once
      vars: &running
        readers: >-
          {{ groups.invoke_kv | map('extract', hostvars) | selectattr('invoke_kv_role', 'defined')
          | selectattr('invoke_kv_role', 'equalto', 'reader') | map(attribute='inventory_hostname') | list }}
        running: >-
          {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('invoke_kv_is_running') | rejectattr('invoke_kv_is_blank')
          | map(attribute='inventory_hostname') | list }}
        told: "{{ running | map('extract', hostvars) | map(attribute='invoke_kv_status.stdout') | map('from_json') | list }}"
        of_a_shard: "{{ ([0] + told | map(attribute='shards') | sum(start=[]) | map(attribute='voters', default=0) | list) | max }}"
        # With replica placement, no shard lists all nodes as voters. Count the configured nodes instead, except the new
        # one.
        known: >-
          {{ told | map(attribute='nodes') | sum(start=[]) | selectattr('role', 'equalto', 'voter') | map(attribute='id')
          | unique | reject('equalto', hostvars[node].invoke_kv_node_id | int) | list | length }}
        voters: "{{ known if invoke_kv_replicas | default(0) | int > 0 else of_a_shard }}"

    - name: Select the running members and the new host for configuration
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: "{{ 'invoke_kv_now' if item in running + [node] else 'invoke_kv_away' if item in readers else 'invoke_kv_later' }}"
      loop: "{{ groups.invoke_kv }}"
      run_once: true # noqa run-once
      changed_when: false
      vars: *running

- name: Add the new node to the existing nodes' configuration
  hosts: "invoke_kv_now:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait until the cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Write the configuration
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: configuration.yml

    - name: Write the firewall rules
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: firewall.yml

    - name: Reload the node's configuration
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reread.yml

- name: Set up the new node
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: invoke_kv
  post_tasks:
    - name: Wait until the node is listening
      ansible.builtin.command: timeout {{ invoke_kv_wait_s | default(180) }} systemctl start invoke-kv.service
      changed_when: false

- name: Add the node to the cluster
  hosts: "invoke_kv_now:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Add the member with invoke-kv cluster add
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: [cluster, add, "{{ hostvars[node].invoke_kv_node_id | string }}"]
      run_once: true # noqa run-once

    - name: Wait until the enlarged cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

- name: Check backups on the new node
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Create the credentials of backup jobs and Prometheus
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: credentials.yml

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

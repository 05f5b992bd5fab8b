# Permanently removes (decommissions) a node. Afterwards, remove its host from the inventory, and never reuse
# its node ID:
#
#   ansible-playbook -i inventory/prod remove-node.yml -e node=kv4.example.org
#
# The playbook stops if a node is unhealthy, or if fewer than three voters would remain (override with -e
# fewer_than_three=true). The host's data is moved to /var/lib/invoke-kv.removed-TIME. With invoke_kv_replicas,
# the node is drained first, for up to invoke_kv_drain_s seconds.
#
# Pass -e dead=true to remove a dead host without connecting to it. The cluster refuses to remove a working node
# while another one is down, which protects against naming the wrong host.
- name: Validate the playbook arguments
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that enough nodes remain
      ansible.builtin.assert:
        that:
          - node is defined and node in groups.invoke_kv
          - groups.invoke_kv | difference(ansible_play_hosts_all) | difference([node | default('')]) | length == 0
          - node in readers or left | length >= (1 if fewer_than_three | default(false) | bool else 3)
        fail_msg: >-
          Cannot remove a node with these arguments. Pass -e node=HOST, where HOST is in the inventory group invoke_kv,
          and do not use --limit. At least three voters must remain, because a smaller cluster loses quorum if one node
          fails. To accept that risk, pass -e fewer_than_three=true.
        quiet: true
      run_once: true # noqa run-once
      vars:
        readers: >-
          {{ groups.invoke_kv | map('extract', hostvars) | selectattr('invoke_kv_role', 'defined')
          | selectattr('invoke_kv_role', 'equalto', 'reader') | map(attribute='inventory_hostname') | list }}
        left: "{{ groups.invoke_kv | difference(readers + [node]) }}"

    # With -e dead=true, the cluster itself reports which other nodes are down.
    - name: Inspect the other nodes
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: look.yml
      when: inventory_hostname == ansible_play_hosts_all | first or not dead | default(false) | bool

    - name: Wait until it is safe to remove the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once
      when: not dead | default(false) | bool

- name: Inspect the node before making changes
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: look.yml
      when: not dead | default(false) | bool

    - name: Check that the old data can be preserved on the same disk
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: can_set_aside.yml
      vars:
        invoke_kv_comes_back: false
      when: not dead | default(false) | bool

- name: Remove the node from the cluster
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    invoke_kv_is_placed: "{{ invoke_kv_replicas | default(0) | int > 0 }}"
    invoke_kv_within: "{{ ['--within', invoke_kv_drain_s ~ 's'] if invoke_kv_is_placed else [] }}"
  tasks:
    # A dead node needs no drain, because its replicas are rebuilt from other nodes. Those of a read replica are
    # dropped.
    - name: Drain the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: "{{ ['cluster', 'drain', hostvars[node].invoke_kv_node_id | string] + invoke_kv_within }}"
      run_once: true # noqa run-once
      when: invoke_kv_is_placed and not dead | default(false) | bool and hostvars[node].invoke_kv_role | default('voter') == 'voter'

    - name: Remove the member with invoke-kv cluster remove
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: "{{ ['cluster', 'remove', hostvars[node].invoke_kv_node_id | string] + invoke_kv_within }}"
      run_once: true # noqa run-once

- name: Stop the node
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Stop and disable the service
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        enabled: false
        state: stopped
      when: not dead | default(false) | bool

    - name: Move the node's data aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: removed
      when: not dead | default(false) | bool

- name: Remove the node from the other nodes' configuration
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Write the configuration
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: configuration.yml
      vars:
        invoke_kv_without: "{{ node }}"

    - name: Write the firewall rules
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: firewall.yml
      vars:
        invoke_kv_without: "{{ node }}"

    - name: Reload the node's configuration
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reread.yml

    - name: Wait until the cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Revoke the credential of the node's backup jobs
      ansible.builtin.command:
        argv: "{{ invoke_kv_cli + ['credential', 'revoke', 'backup-node-' ~ hostvars[node].invoke_kv_node_id] }}"
      register: invoke_kv_revoked
      changed_when: invoke_kv_revoked.rc == 0
      # Status 1 means that it had none, and status 2 comes from the command line of an earlier release.
      failed_when: invoke_kv_revoked.rc > 2 and invoke_kv_revoked.stderr is not search(invoke_kv_reasons.no_credentials)
      run_once: true # noqa run-once
      when: not ansible_check_mode

    - name: Show the remaining manual steps
      ansible.builtin.debug:
        msg: Take {{ node }} out of the inventory now. Its node ID {{ hostvars[node].invoke_kv_node_id }} must not be used again.
      run_once: true # noqa run-once

# Takes a node out of the cluster for good. Take its host out of the inventory afterwards, and never use
# its number again:
#
#   ansible-playbook -i inventory/prod remove-node.yml -e node=kv4.example.org
#
# It is refused while any node is not well, and when fewer than three that vote would be
# left, unless -e fewer_than_three=true. The host's data stays, set aside in /var/lib/invoke-kv.removed-TIME.
# With invoke_kv_replicas its shards move to others first, for which invoke_kv_drain_s are allowed.
#
# A host that is dead is not asked anything with -e dead=true. The cluster itself refuses then unless all
# others are connected, so the wrong name does no harm.
- name: Check what is asked for
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Enough nodes are left
      ansible.builtin.assert:
        that:
          - node is defined and node in groups.invoke_kv
          - groups.invoke_kv | difference(ansible_play_hosts_all) | difference([node | default('')]) | length == 0
          - node in readers or left | length >= (1 if fewer_than_three | default(false) | bool else 3)
        fail_msg: >-
          Give -e node=HOST, a host of the group invoke_kv, and no --limit. A cluster where fewer than three nodes
          vote stops when one of them does; to go there all the same: -e fewer_than_three=true
        quiet: true
      run_once: true # noqa run-once
      vars:
        readers: >-
          {{ groups.invoke_kv | map('extract', hostvars) | selectattr('invoke_kv_role', 'defined')
          | selectattr('invoke_kv_role', 'equalto', 'reader') | map(attribute='inventory_hostname') | list }}
        left: "{{ groups.invoke_kv | difference(readers + [node]) }}"

    # With -e dead=true the cluster itself tells who else is down.
    - name: Look at the others
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: look.yml
      when: inventory_hostname == ansible_play_hosts_all | first or not dead | default(false) | bool

    - name: Wait until the cluster can spare the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once
      when: not dead | default(false) | bool

- name: Look at the node before anything is changed
  hosts: "{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Look at it
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: look.yml
      when: not dead | default(false) | bool

    - name: Its data can be set aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: can_set_aside.yml
      vars:
        invoke_kv_comes_back: false
      when: not dead | default(false) | bool

- name: Take the node out of the cluster
  hosts: "invoke_kv:!{{ node | default('no_node_given') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    invoke_kv_is_placed: "{{ invoke_kv_replicas | default(0) | int > 0 }}"
    invoke_kv_within: "{{ ['--within', invoke_kv_drain_s ~ 's'] if invoke_kv_is_placed else [] }}"
  tasks:
    # Those of a dead one are copied from other nodes while it is removed; a reader's go with it.
    - name: Move its shards to the others
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: member_command.yml
      vars:
        invoke_kv_member_command: "{{ ['cluster', 'drain', hostvars[node].invoke_kv_node_id | string] + invoke_kv_within }}"
      run_once: true # noqa run-once
      when: invoke_kv_is_placed and not dead | default(false) | bool and hostvars[node].invoke_kv_role | default('voter') == 'voter'

    - name: Remove it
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
    - name: Stop the node, also at each boot
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        enabled: false
        state: stopped
      when: not dead | default(false) | bool

    - name: Set its data aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: removed
      when: not dead | default(false) | bool

- name: Have the others forget it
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

    - name: Have the node read what is new
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reread.yml

    - name: Wait until the cluster is well
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Tell what is left to do
      ansible.builtin.debug:
        msg: Take {{ node }} out of the inventory now. Its number {{ hostvars[node].invoke_kv_node_id }} must not be used again.
      run_once: true # noqa run-once

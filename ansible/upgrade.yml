# Performs a rolling upgrade or rollback. The node that leads the most shards is changed last:
#
#   ansible-playbook -i inventory/prod upgrade.yml
#   ansible-playbook -i inventory/prod upgrade.yml -e invoke_kv_version=0.1.20261222001445-1+deb12
#
# A node is changed only when all other voters have caught up; read replicas are not waited for. If a node does
# not become healthy, its old package is reinstalled and the run stops. Nodes that are not running, for example
# after a failed manual upgrade, are repaired first.
- name: Plan the upgrade
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: upgrade_look.yml

- name: Repair nodes that are not running
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Repair the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: repair.yml
      when: invoke_kv_step == 'repair' and not ansible_check_mode

- name: Determine the upgrade order
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait until it is safe to stop a node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once
      when: ansible_play_hosts_all | map('extract', hostvars) | map(attribute='invoke_kv_step') | reject('equalto', '') | list | length > 0

    - name: Query the shard leaders
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: leaders.yml

    - name: Sort the nodes by the number of shards that they lead
      ansible.builtin.add_host:
        name: "{{ item.split(' ')[1] }}"
        groups: invoke_kv_in_order
      loop: "{{ order | sort }}"
      vars:
        order: >-
          {%- set order = [] -%}
          {%- for host in ansible_play_hosts -%}
          {%- set led = invoke_kv_led | select('equalto', hostvars[host].invoke_kv_node_id | int) | list | length -%}
          {%- set _ = order.append('%03d %s' | format(led, host)) -%}
          {%- endfor -%}
          {{ order }}
      loop_control:
        label: "{{ item }} (shards led, host)"
      run_once: true # noqa run-once
      changed_when: false

- name: Upgrade one node at a time
  hosts: invoke_kv_in_order
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Upgrade the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: upgrade.yml
      when: invoke_kv_step in ['upgrade', 'restart']

- name: Show the results
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Restart the log archiver if it runs an outdated executable
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: archiver.yml

    - name: Configure automatic finalization of the upgrade
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: level.yml
      run_once: true # noqa run-once

    - name: Show the results
      ansible.builtin.debug:
        msg: "{{ ['There was nothing to do.'] * (done | select | list + archivers | select | list == []) + lines + invoke_kv_level.stdout_lines }}"
      run_once: true # noqa run-once
      vars:
        done: "{{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='invoke_kv_step', default='') | list }}"
        archivers: "{{ ansible_play_hosts | map('extract', hostvars, ['invoke_kv_archiver', 'changed']) | list }}"
        lines: >-
          {%- set lines = [] -%}
          {%- for host in ansible_play_hosts_all -%}
          {%- set archiver = '; restarted its outdated archiver' if hostvars[host].invoke_kv_archiver.changed | default(false) else '' -%}
          {%- set _ = lines.append(host ~ ': ' ~ hostvars[host].invoke_kv_story ~ archiver) -%}
          {%- endfor -%}
          {{ lines }}

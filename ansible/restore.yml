# Restores the cluster. All nodes are stopped, and their current data is kept next to /var/lib/invoke-kv.
#
#   From a backup on the controller (backup.yml with invoke_kv_backup_fetch_dir) or on every host, into this
#   cluster or a new one. The restored cluster has invoke_kv_shards shards, regardless of the backup:
#
#     ansible-playbook -i inventory/prod restore.yml -e confirm=CLUSTER -e backup=/srv/backups/prod/TIME
#     ansible-playbook -i inventory/prod restore.yml -e confirm=CLUSTER -e backup_on_hosts=/var/backups/...
#
#   Point-in-time recovery from invoke_kv_backup_target. The time is in the controller's time zone.
#   `latest` requires all nodes to be stopped:
#
#     ansible-playbook -i inventory/prod restore.yml -e confirm=CLUSTER -e moment=2026-12-20T14:03:07
#     ansible-playbook -i inventory/prod restore.yml -e confirm=CLUSTER -e moment=latest
#
#   If the target has several histories of the cluster and none continues the others, the playbook lists them before it
#   stops anything. Add -e history=NAME-ID to select one. For a drill, see docs/ansible.md#run-a-restore-drill.
#
#   After quorum is permanently lost, from a surviving node. Writes that only the lost nodes had are lost,
#   even if they were acknowledged. The survivor must have every shard; with invoke_kv_replicas, usually
#   only a read replica does:
#
#     ansible-playbook -i inventory/prod restore.yml -e confirm=CLUSTER -e survivor=kv1.example.org
#
# CLUSTER must equal invoke_kv_cluster, as a confirmation. Hosts with data of another cluster are refused unless
# you pass -e instead_of=ITS-NAME.
- name: Validate the playbook arguments
  hosts: invoke_kv
  gather_facts: false
  any_errors_fatal: true
  vars: &nothing_given
    confirm: ""
    backup: ""
    backup_on_hosts: ""
    survivor: ""
    moment: ""
    history: ""
  tasks:
    - name: Check that the restore is confirmed
      ansible.builtin.assert:
        that:
          - confirm == invoke_kv_cluster
          - groups.invoke_kv | difference(ansible_play_hosts_all) | length == 0
          - "[backup, backup_on_hosts, survivor, moment] | reject('equalto', '') | list | length == 1"
          - history == '' or moment != ''
          - survivor == '' or survivor in groups.invoke_kv
          - survivor == '' or hostvars[survivor].invoke_kv_role | default('voter') == 'voter'
        fail_msg: >-
          Cannot restore with these arguments. A restore stops all nodes and moves their current data aside, so confirm it
          with -e confirm={{ invoke_kv_cluster }}, and do not use --limit. Pass exactly one source: -e backup=DIR,
          -e backup_on_hosts=DIR, -e moment=TIME or -e survivor=HOST. -e history=NAME-ID requires moment.
          The survivor must be a voter in the inventory: if it is a read replica, remove its invoke_kv_role.
        quiet: true
      run_once: true # noqa run-once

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

- name: Inspect the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml
      vars:
        invoke_kv_takes_data_away: "{{ inventory_hostname != survivor }}"

    - name: Check that the surviving node has data
      ansible.builtin.assert:
        that: not invoke_kv_is_blank
        fail_msg: >-
          Cannot recover the cluster {{ invoke_kv_cluster }} from {{ inventory_hostname }}: its node is empty or has not joined
          the cluster. Choose another host with -e survivor=HOST, or restore a backup. Nothing was stopped
        quiet: true
      when: inventory_hostname == survivor

    - name: Check that the old data can be preserved on the same disk
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: can_set_aside.yml
      vars:
        invoke_kv_comes_back: "{{ survivor != '' or moment != '' }}"

- name: Set up new hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install and configure the node without starting it
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: prepare.yml

- name: Verify the backup before making changes
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Copy the backup to the host and verify it
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: bring_backup.yml
      when: backup != '' or backup_on_hosts != ''

    - name: Run point-in-time recovery into a staging directory
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: restore_beside.yml
      when: moment != ''

    - name: Show the cluster, the time and the number of keys
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: show_restore.yml
      when: survivor == '' and not ansible_check_mode

- name: Stop all nodes and move their data aside
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Stop the node
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        state: stopped

    - name: Move the node's data aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: replaced
      when: inventory_hostname != survivor and (survivor == '' or invoke_kv_replicas | default(0) | int == 0)

- name: Restore the nodes from the backup
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Restore the node from the backup
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: restore_node.yml
      when: backup != '' or backup_on_hosts != ''

    - name: Activate the restored data
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: take_restored.yml
      when: moment != '' and not ansible_check_mode

- name: Recover a cluster from the surviving node
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Force a single-node cluster on the surviving node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: recover_node.yml
      when: inventory_hostname == survivor

    # This must follow the recovery. If the survivor lacks a shard, the other nodes may have its last copies.
    - name: Move the other nodes' data aside
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: set_aside.yml
      vars:
        invoke_kv_aside: replaced
      when: survivor not in ['', inventory_hostname] and invoke_kv_replicas | default(0) | int > 0

- name: Start all nodes
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *nothing_given
  tasks:
    - name: Clear earlier systemd failures of the service
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reread.yml

    - name: Start and enable the service
      ansible.builtin.systemd_service:
        name: invoke-kv.service
        enabled: true
        state: started
        no_block: true

    - name: Add the other nodes to the recovered cluster
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: add_others.yml
      when: inventory_hostname == survivor

    - name: Add the read replicas
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: add_readers.yml
      when: survivor == ""

    - name: Wait until the cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Show what was restored
      ansible.builtin.debug:
        msg: "{{ invoke_kv_restore_summary }}"
      run_once: true # noqa run-once
      when: survivor == '' and not ansible_check_mode

    - name: Warn that tokens and credentials were restored too
      ansible.builtin.debug:
        msg: >-
          WARNING: Tokens and named credentials are now those of the restored data. Any that were revoked later are valid
          again, and any that were created later are not. Review them with `invoke-kv credential list` and
          `invoke-kv project token list PROJECT`.
      run_once: true # noqa run-once
      when: not ansible_check_mode

    - name: Create the credentials of backup jobs and Prometheus
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: credentials.yml

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

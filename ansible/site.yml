# Bootstraps a cluster on the hosts in the group invoke_kv, or applies the inventory to an existing cluster:
# ansible-playbook -i inventory/prod site.yml
#
# The playbook never bootstraps a second cluster next to an existing one, and restarts one node at a time.
# Unreachable hosts are skipped and listed at the end.
- name: Connect to the hosts
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Find the reachable hosts
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: reach.yml

- name: Inspect the cluster
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    - name: Check that no empty node would start in an existing cluster
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: may_found.yml

- name: Install and configure the node
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  vars:
    # This holds until founded.yml completes the bootstrap. In all other playbooks, a blank node joins the existing
    # cluster.
    invoke_kv_founds: &founds "{{ invoke_kv_is_blank or invoke_kv_there.is_founding }}"
  roles:
    - role: invoke_kv

- name: Restart the nodes that need it
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart the node
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: restart.yml
      when: "'has to restart' in invoke_kv_reread.stdout | default('') and groups.invoke_kv_down is not defined"

- name: Wait for the cluster
  hosts: invoke_kv:&invoke_kv_up
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    invoke_kv_founds: *founds
  tasks:
    - name: Wait until the cluster is healthy
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: "{{ 'wait_serving.yml' if groups.invoke_kv_down is defined else 'wait_healthy.yml' }}"
      run_once: true # noqa run-once

    # Otherwise, the next run of rotate-certs.yml would resume the repair, and start nodes that were stopped on purpose.
    - name: Mark an interrupted repair of the certificates as finished
      ansible.builtin.file:
        path: "{{ invoke_kv_pki_dir }}/repairing"
        state: absent
      delegate_to: localhost
      become: false
      run_once: true # noqa run-once
      when: groups.invoke_kv | difference(ansible_play_hosts) | length == 0

    # If the run is interrupted before this task, the next run resumes the bootstrap.
    - name: Finish the bootstrap
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: founded.yml
      when: invoke_kv_founds and not ansible_check_mode

    - name: List the skipped hosts
      ansible.builtin.debug:
        msg: >-
          {{ groups.invoke_kv_down | join(', ') }} did not answer, and was skipped. Run this again once all hosts are
          up{{ ': ' ~ waiting | join(', ') ~ ' must then restart to apply the changes' if waiting else '' }}.
      run_once: true # noqa run-once
      when: groups.invoke_kv_down is defined
      vars:
        waiting: >-
          {%- set waiting = [] -%}
          {%- for host in ansible_play_hosts if 'has to restart' in hostvars[host].invoke_kv_reread.stdout | default('') -%}
          {%- set _ = waiting.append(host) -%}
          {%- endfor -%}
          {{ waiting }}

    - name: Restart the log archiver if it runs an outdated executable
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: archiver.yml

    - name: Configure automatic finalization of upgrades
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: level.yml
      run_once: true # noqa run-once
      when: invoke_kv_level_after | length > 0 and not ansible_check_mode

    - name: Create the credentials of backup jobs and Prometheus
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: credentials.yml

    - name: Test the backup target
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: try_backups.yml

    - name: Warn if the CA needs attention
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: ca_notice.yml

    - name: Warn that metrics are unprotected
      ansible.builtin.debug:
        msg: >-
          WARNING: Anyone who can reach the HTTP port can read the metrics, which include project names. Give Prometheus
          its credential, and set invoke_kv_metrics_auth to true.
      run_once: true # noqa run-once
      when: invoke_kv_http_is_remote and not invoke_kv_metrics_auth | bool

    - name: Warn that backups are disabled
      ansible.builtin.debug:
        msg: >-
          WARNING: This inventory configures no backups. Replication does not protect against a deleted project or the loss
          of all hosts. Set invoke_kv_backup_target to enable them.
      run_once: true # noqa run-once
      when: invoke_kv_backup_target | length == 0

# Rotates the secrets that the playbooks created, without downtime:
#
#   ansible-playbook -i inventory/prod rotate-credentials.yml -e step=issue
#   (give the clients the secrets in secrets/CLUSTER/*.next)
#   ansible-playbook -i inventory/prod rotate-credentials.yml -e step=revoke
#
# The old and the new secrets are both valid between the two steps. Each step can be repeated.
- name: Rotate the credentials
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that:
          - step | default('') in ['issue', 'revoke']
          - groups.invoke_kv | difference(ansible_play_hosts_all) | length == 0
        fail_msg: >-
          Cannot rotate credentials with these arguments. Pass -e step=issue to create the new secrets, or -e step=revoke
          to revoke the old ones, and do not use --limit.
        quiet: true
      run_once: true # noqa run-once

    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    # Earlier releases also cannot accept two admin secrets at once.
    - name: Check that the cluster supports named credentials
      ansible.builtin.command:
        argv: "{{ invoke_kv_cli + ['credential', 'list'] }}"
      changed_when: false
      check_mode: false
      run_once: true # noqa run-once

    - name: Issue the new secrets or revoke the old ones
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: rotate_{{ step }}.yml
      when: not ansible_check_mode
      vars:
        # Secrets that the cluster generates, with the commands that create and revoke them.
        invoke_kv_rotated:
          - file: prometheus.secret
            create: [credential, create, prometheus, monitor]
            revoke: [credential, revoke, prometheus]
          - file: "{{ invoke_kv_first_project }}.token"
            create: [project, token, add, "{{ invoke_kv_first_project }}", readwrite]
            revoke: [project, token, revoke, "{{ invoke_kv_first_project }}"]

# Gives the backup jobs and Prometheus their own credentials. The cluster must be serving.
- name: Create missing credentials
  when: (invoke_kv_backup_target | length > 0 or invoke_kv_http_is_remote) and not ansible_check_mode
  vars:
    saved: "{{ invoke_kv_secrets_dir }}/prometheus.secret"
  block:
    - name: List the credentials
      ansible.builtin.command:
        argv: "{{ invoke_kv_cli + ['credential', 'list'] }}"
      register: invoke_kv_credentials
      changed_when: false
      # The command line of an earlier release exits with status 2.
      failed_when: invoke_kv_credentials.rc not in [0, 2] and invoke_kv_credentials.stderr is not search(invoke_kv_reasons.no_credentials)

    - name: Create the credential of the backup jobs
      ansible.builtin.import_tasks: backup_login.yml
      vars:
        invoke_kv_login_mode: "{{ 'ensure' if invoke_kv_credentials.rc == 0 else 'shared' }}"

    - name: Warn that Prometheus needs a new secret
      ansible.builtin.debug:
        msg: >-
          WARNING: The secret in {{ saved }} is no longer valid, so this playbook replaces it. Give Prometheus the new one.
      register: invoke_kv_prometheus_invalid
      run_once: true
      when:
        - invoke_kv_http_is_remote and invoke_kv_credentials.rc == 0
        - saved is exists and lookup('ansible.builtin.file', saved)[4:20] not in invoke_kv_credentials.stdout.split()

    - name: Create the credential of Prometheus
      ansible.builtin.include_tasks: issue_secret.yml
      run_once: true
      when:
        - invoke_kv_http_is_remote and invoke_kv_credentials.rc == 0
        - saved is not exists or invoke_kv_prometheus_invalid is not skipped
      vars:
        invoke_kv_issue: [credential, create, prometheus, monitor]
        invoke_kv_issue_file: prometheus.secret

    - name: Report that named credentials are unavailable
      ansible.builtin.debug:
        msg: >-
          Backup jobs and Prometheus cannot have their own credentials below feature level 4. Run site.yml again after the
          upgrade is finalized.
      run_once: true
      when: invoke_kv_credentials.rc != 0

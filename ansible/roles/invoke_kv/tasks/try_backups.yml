# Checks that backups work with the settings in backup.conf. The cluster must be serving.
- name: Test the backup target
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # Early releases do not have --check.
        invoke-kv backup --help | grep -q -e --check || exit 0
        exec runuser -u invoke-kv -- invoke-kv backup --check "$1"
      - sh
      - "{{ invoke_kv_etc }}/backup.conf"
  register: invoke_kv_tried
  changed_when: false
  failed_when: false
  when: invoke_kv_backup_target | length > 0 and not ansible_check_mode

- name: Check that the backup target works, if one is configured
  ansible.builtin.assert:
    that: invoke_kv_tried is skipped or invoke_kv_tried.rc == 0
    fail_msg: >-
      The cluster is running, but {{ inventory_hostname }} cannot back it up to {{ invoke_kv_backup_target }}:
      {{ invoke_kv_tried.stderr | default('') | trim }}.
      {{ 'The directory must exist, be shared by all hosts, and belong to the user invoke-kv, which needs the same ID on
      all of them (invoke_kv_uid).' if invoke_kv_backup_target is match('/|file:///') else '' }}
      Correct the target or invoke_kv_backup_*, then run site.yml again
    quiet: true

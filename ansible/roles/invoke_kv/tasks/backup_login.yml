# See files/backup-login for the values of invoke_kv_login_mode.
- name: Configure the credential that the backup jobs use
  ansible.builtin.script: backup-login {{ invoke_kv_login_mode }} {{ invoke_kv_backup_user }} {{ invoke_kv_wait_s }}
  register: invoke_kv_backup_login
  changed_when: "'changed' in invoke_kv_backup_login.stdout"
  when: invoke_kv_backup_target | length > 0 and not ansible_check_mode

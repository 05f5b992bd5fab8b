# Configures scheduled backups and the archiver. Neither needs a restart when these files change. An existing scratch
# directory keeps its owner and mode, because other programs may use it.
- name: Create the scratch directory for backups
  ansible.builtin.command:
    argv: [install, -d, -o, invoke-kv, -g, invoke-kv, -m, "0700", "{{ invoke_kv_backup_scratch }}"]
    creates: "{{ invoke_kv_backup_scratch }}"
  when: invoke_kv_backup_target | length > 0 and invoke_kv_backup_scratch | length > 0

# The operator cannot do this before the first run, which creates the user. A directory that is in use keeps its owner,
# and a missing one is not created, because its file system may not be mounted. If this task cannot help, as on an NFS
# export with root_squash, try_backups.yml reports the problem once the cluster runs. The timeout keeps an unresponsive
# file server from blocking a playbook that starts or restores nodes.
- name: Give an empty backup directory to the user invoke-kv
  ansible.builtin.command:
    argv:
      - timeout
      - --signal=KILL
      - "20"
      - sh
      - -euc
      - |
        cd "$1" 2>/dev/null && [ "$(stat --format=%u .)" = 0 ] || exit 0
        [ -z "$(find . -mindepth 1 -maxdepth 1 ! -name lost+found -print -quit)" ] || exit 0
        ! runuser -u invoke-kv -- test -w . || exit 0
        if findmnt --fstab --mountpoint "$PWD" >/dev/null ||
          systemctl cat -- "$(systemd-escape --path --suffix=mount "$PWD")" >/dev/null 2>&1; then
          mountpoint --quiet . || exit 0
        fi
        chown invoke-kv:invoke-kv . || exit 0
        echo changed
      - sh
      - "{{ invoke_kv_backup_target | regex_replace('^file://', '') }}"
  register: invoke_kv_target_owner
  changed_when: "'changed' in invoke_kv_target_owner.stdout | default('')"
  failed_when: false
  when: invoke_kv_backup_target is match('/|file:///')

- name: Configure the backup target and retention
  invoke_kv_files:
    files: "{{ (key if invoke_kv_backup_key else []) + (credentials if invoke_kv_backup_access_key else []) + settings }}"
    secrets:
      key: "{{ invoke_kv_backup_key }}\n"
      credentials: |
        aws_access_key_id = {{ invoke_kv_backup_access_key }}
        aws_secret_access_key = {{ invoke_kv_backup_secret_key }}
  vars:
    key:
      - path: "{{ invoke_kv_etc }}/backup.key"
        secret: key
        group: invoke-kv
        mode: "0640"
    credentials:
      - path: "{{ invoke_kv_etc }}/backup.credentials"
        secret: credentials
        group: invoke-kv
        mode: "0640"
    settings:
      - path: "{{ invoke_kv_etc }}/backup.conf"
        content: "{{ lookup('ansible.builtin.template', 'backup.conf.j2') }}"
        group: invoke-kv
        mode: "0640"
  when: invoke_kv_backup_target | length > 0

# A backup.conf that this role did not write is left unchanged.
- name: Disable backups that this role had enabled
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        grep -qs '^# Written by the Ansible role' "$1" && grep -q '^target = .' "$1" || exit 0
        sed -i 's/^target = .*/target =/' "$1"
        echo none
      - sh
      - "{{ invoke_kv_etc }}/backup.conf"
  register: invoke_kv_backups_ended
  changed_when: "'none' in invoke_kv_backups_ended.stdout | default('')"
  when: invoke_kv_backup_target | length == 0

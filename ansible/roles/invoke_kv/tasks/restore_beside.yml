# Restores the point in time into a separate directory while the nodes still run, so that a failed restore causes no
# downtime.
- name: Check that all nodes are stopped if moment=latest
  ansible.builtin.assert:
    that: moment != 'latest' or ansible_play_hosts_all | map('extract', hostvars) | selectattr('invoke_kv_is_running') | length == 0
    fail_msg: >-
      Cannot restore with moment=latest while nodes are running, because the log archive keeps growing:
      specify a time, such as -e moment=2026-12-20T14:03:07, or stop all
      nodes. Nothing was stopped
    quiet: true
  run_once: true

- name: Check that the hosts of a drill restore the same state
  ansible.builtin.assert:
    that: moment != 'latest' or not invoke_kv_backup_read_only | bool or ansible_play_hosts_all | length == 1
    fail_msg: >-
      Cannot restore several hosts with moment=latest from a read-only target, because another cluster may still
      archive there: specify a time, such as -e moment=2026-12-20T14:03:07. Nothing was stopped
    quiet: true
  run_once: true

# The time is given in the controller's time zone, which may differ from those of the hosts.
- name: Convert the restore time to UTC
  ansible.builtin.command:
    argv: [date, --utc, "--date={{ moment }}", +%Y-%m-%dT%H:%M:%S.%3NZ]
  register: invoke_kv_moment
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true
  when: moment != 'latest'

- name: Remove files left by an earlier run
  ansible.builtin.file:
    path: "{{ invoke_kv_beside }}restored"
    state: absent

- name: Create the staging directory
  ansible.builtin.file:
    path: "{{ invoke_kv_beside }}restored"
    state: directory
    owner: invoke-kv
    group: invoke-kv
    mode: "0750"

- name: Restore into the staging directory
  ansible.builtin.command:
    argv: "{{ invoke_kv_restore_words + (['--cluster', history] if history != '' else []) }}"
  vars:
    invoke_kv_restore_words:
      - runuser
      - -u
      - invoke-kv
      - --
      - invoke-kvd
      - restore
      - "{{ invoke_kv_etc }}/backup.conf"
      - --until
      - "{{ 'latest' if moment == 'latest' else invoke_kv_moment.stdout }}"
      - --config
      - "{{ invoke_kv_etc }}/invoke-kvd.conf"
      - --set
      - data_dir={{ invoke_kv_beside }}restored
  register: invoke_kv_staged
  changed_when: true
  when: not ansible_check_mode

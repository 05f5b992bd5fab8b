# Copies the backup to invoke_kv_beside ~ 'restore', which is on the data disk and is readable by the node's user.
- name: Measure the size of the backup
  ansible.builtin.command:
    argv: [du, -sk, "{{ backup or backup_on_hosts }}"]
  register: invoke_kv_backup_size
  delegate_to: "{{ 'localhost' if backup else inventory_hostname }}"
  become: "{{ backup == '' }}"
  changed_when: false
  check_mode: false

- name: Check that there is space for the backup and the restored data
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        rm -rf "$1"
        free=$(df --output=avail -k "$(dirname "$1")" | tail -n 1)
        [ "$free" -ge $(($2 * 2 + 65536)) ] || {
          echo "Cannot restore: $(dirname "$1") has $((free / 1024)) MiB free, but needs $(($2 / 512 + 64)) MiB. Free disk space first. Nothing was stopped" >&2
          exit 1
        }
      - sh
      - "{{ invoke_kv_beside }}restore"
      - "{{ invoke_kv_backup_size.stdout.split() | first }}"
  changed_when: false

- name: Create a directory for the backup
  ansible.builtin.file:
    path: "{{ invoke_kv_beside }}restore"
    state: directory
    owner: invoke-kv
    group: invoke-kv
    mode: "0700"

- name: Copy the backup from the controller
  ansible.builtin.copy:
    src: "{{ backup }}/"
    dest: "{{ invoke_kv_beside }}restore/"
    owner: invoke-kv
    group: invoke-kv
    mode: "0600"
    directory_mode: "0700"
  when: backup | length > 0

- name: Copy the backup from its location on the host
  ansible.builtin.copy:
    src: "{{ backup_on_hosts }}/"
    dest: "{{ invoke_kv_beside }}restore/"
    remote_src: true
    owner: invoke-kv
    group: invoke-kv
    mode: "0600"
    directory_mode: "0700"
  when: backup_on_hosts | length > 0

- name: Verify the backup
  ansible.builtin.command: runuser -u invoke-kv -- invoke-kv backup --verify {{ invoke_kv_beside }}restore
  register: invoke_kv_verified
  changed_when: false
  when: not ansible_check_mode

- name: Read the current time
  ansible.builtin.command: date -u +%Y%m%dT%H%M%SZ
  register: invoke_kv_time
  changed_when: false
  check_mode: false

- name: Create the backup directory
  ansible.builtin.file:
    path: "{{ invoke_kv_backup_dir }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Create and verify the backup
  when: not ansible_check_mode
  vars:
    partial: "{{ invoke_kv_backup_dir }}/{{ invoke_kv_time.stdout }}.partial"
  block:
    - name: Run the backup
      ansible.builtin.command:
        argv: "{{ invoke_kv_cli + ['backup', '--progress', 'never', partial] }}"
      changed_when: true

    - name: Verify the backup
      ansible.builtin.command:
        argv: "{{ invoke_kv_cli + ['backup', '--verify', partial] }}"
      changed_when: false

    # A backup gets its final name only when it is complete.
    - name: Rename the completed backup
      ansible.builtin.command:
        argv: [mv, --no-target-directory, "{{ partial }}", "{{ invoke_kv_backup_dir }}/{{ invoke_kv_time.stdout }}"]
      changed_when: true

    - name: Show the backup's location
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }}:{{ invoke_kv_backup_dir }}/{{ invoke_kv_time.stdout }}"
  rescue:
    - name: Remove the incomplete backup
      ansible.builtin.file:
        path: "{{ partial }}"
        state: absent

    - name: Report the failure
      ansible.builtin.fail:
        msg: The backup failed; earlier backups are intact. See the failed task above for the cause.

- name: Copy the backup to the controller
  when: invoke_kv_backup_fetch_dir | length > 0 and not ansible_check_mode
  block:
    - name: List the backup's files
      ansible.builtin.find:
        paths: "{{ invoke_kv_backup_dir }}/{{ invoke_kv_time.stdout }}"
      register: invoke_kv_backup_files

    # Each copy is verified by its checksum. The manifest is copied last, because it marks the backup as complete.
    - name: Copy the files
      ansible.builtin.fetch:
        src: "{{ item }}"
        dest: "{{ invoke_kv_backup_fetch_dir }}/{{ invoke_kv_cluster }}/{{ invoke_kv_time.stdout }}/"
        flat: true
      loop: "{{ paths | reject('search', 'backup.json$') | sort + paths | select('search', 'backup.json$') | list }}"
      vars:
        paths: "{{ invoke_kv_backup_files.files | map(attribute='path') | list }}"

- name: Remove the oldest backups
  ansible.builtin.import_tasks: prune_backups.yml

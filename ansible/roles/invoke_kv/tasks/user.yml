# The package would choose a free ID, which can differ between hosts. An existing user is never renumbered, because it
# owns the node's data.
- name: Create the user invoke-kv with the configured ID
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        if found=$(id -u invoke-kv 2>/dev/null); then
          [ "$found" != "$1" ] || exit 0
          echo "invoke_kv_uid is $1, but the user invoke-kv already has the ID $found. Correct or remove the variable." >&2
          exit 1
        fi
        # If a group has the ID, systemd-sysusers silently chooses another one for the user.
        if getent passwd "$1" >/dev/null || getent group "$1" | grep -qv '^invoke-kv:'; then
          echo "invoke_kv_uid is $1, but another user or group has that ID. Choose one that is free on all hosts." >&2
          exit 1
        fi
        [ "$2" = True ] || systemd-sysusers --inline "u invoke-kv $1 \"invoke-kv server\" $3"
        echo created
      - sh
      - "{{ invoke_kv_uid }}"
      - "{{ ansible_check_mode }}"
      - "{{ invoke_kv_data_dir }}"
  register: invoke_kv_user
  changed_when: "'created' in invoke_kv_user.stdout"
  check_mode: false
  when: invoke_kv_uid | int > 0

# Configures when the cluster finalizes an upgrade. A finalized upgrade cannot be rolled back.
- name: Set the delay before upgrades finalize automatically, if configured
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # Releases before level 3 do not support a delay.
        invoke-kv cluster --help | grep -q 'cluster level' || exit 0
        level() { invoke-kv --config /etc/invoke-kv/client.conf cluster level "$@"; }
        after() { level --json | sed 's/.*"after_ms": *\(-*[0-9]*\).*/\1/'; }
        if [ -n "$1" ]; then
          before=$(after)
          level --after "$1" >/dev/null
          [ "$(after)" = "$before" ] || echo changed >&2
        fi
        level
      - sh
      - "{{ '' if ansible_check_mode else invoke_kv_level_after }}"
  register: invoke_kv_level
  changed_when: "'changed' in invoke_kv_level.stderr"
  check_mode: false

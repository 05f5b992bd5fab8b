# The node reloads even if this run changed nothing, because an interrupted run may have installed files without a
# reload. A node that needs a restart is only reported here, and restarts later when that is safe. A node without data
# need not wait.
- name: Reload the configuration, or prepare a stopped or joining node for a fresh start
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # The archiver reloads its keys when backup.conf changes. Earlier releases read the CA again only then, too.
        [ ! -e "$2/backup.conf" ] ||
          find "$2" -maxdepth 2 '(' -path "$2/backup.key" -o -path "$2/backup.credentials" -o -path "$2/tls/ca.pem" ')' \
            -newer "$2/backup.conf" -exec touch "$2/backup.conf" ';'
        is() { systemctl show --property=ActiveState,SubState,StatusText invoke-kv.service | grep -qE "$1"; }
        if is "^StatusText=.*($3)"; then
          systemctl stop invoke-kv.service
        fi
        if is '^ActiveState=(active|reloading)'; then
          systemctl reload invoke-kv.service
        elif ! is '^ActiveState=activating' || is '^SubState=auto-restart'; then
          # The next start reads all files, so the restart marker is obsolete. Also reset the failure count, which could
          # prevent systemd from starting the node.
          rm -f "$1"
          systemctl daemon-reload
          systemctl reset-failed invoke-kv.service 2>/dev/null || true
        fi
        [ ! -e "$1" ] || echo has to restart
      - sh
      - "{{ invoke_kv_restart_mark }}"
      - "{{ invoke_kv_etc }}"
      - "{{ invoke_kv_reasons.bootstrapping }}|{{ invoke_kv_reasons.not_added }}"
  register: invoke_kv_reread
  changed_when: false

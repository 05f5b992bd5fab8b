# Always, not only after a change: a run that was cut off may have left files that nobody has read. What has to be
# restarted is told, and waits until the cluster can spare it; a node that holds nothing does not wait.
- name: Reload the configuration, or prepare a stopped or joining node for a fresh start
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # The archive reads its keys when the file that names them changes.
        [ ! -e "$2/backup.conf" ] ||
          find "$2" -maxdepth 1 '(' -name backup.key -o -name backup.credentials ')' -newer "$2/backup.conf" -exec touch "$2/backup.conf" ';'
        is() { systemctl show --property=ActiveState,SubState,StatusText invoke-kv.service | grep -qE "$1"; }
        if is "^StatusText=.*($3)"; then
          systemctl stop invoke-kv.service
        fi
        if is '^ActiveState=(active|reloading)'; then
          systemctl reload invoke-kv.service
        elif ! is '^ActiveState=activating' || is '^SubState=auto-restart'; then
          # A start reads everything. Nor does it matter how often the node failed before, after which systemd
          # would not try again.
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

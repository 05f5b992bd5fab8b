# The rules have a table, a file and a unit of their own, which is loaded after the host's rules and whenever
# those are: whatever is wrong with one, the other stands.
- name: Enable the firewall rules
  ansible.builtin.include_tasks: firewall_rules.yml
  when: invoke_kv_firewall

- name: Remove the firewall rules
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # What asked for them there would keep the host's own rules from being loaded.
        [ ! -e /etc/nftables.conf ] || sed -i "\\|^include \"$1\"|d" /etc/nftables.conf
        if [ -e "$2" ]; then
          systemctl disable --now invoke-kv-firewall.service
          rm "$2"
          systemctl daemon-reload
        fi
        nft delete table inet invoke_kv 2>/dev/null || ! nft list table inet invoke_kv >/dev/null 2>&1
        rm "$1"
      - sh
      - /etc/nftables.d/invoke-kv.nft
      - /etc/systemd/system/invoke-kv-firewall.service
    removes: /etc/nftables.d/invoke-kv.nft
  when: not invoke_kv_firewall

# The rules have their own table, file and systemd unit, so that an error in them cannot disable the host's rules, or
# the reverse. The unit reloads them after each load of the host's rules.
- name: Enable the firewall rules
  ansible.builtin.include_tasks: firewall_rules.yml
  when: invoke_kv_firewall

- name: Remove the firewall rules
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        # An include line for a missing file would prevent the host's rules from loading.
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

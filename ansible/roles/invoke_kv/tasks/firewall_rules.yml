- name: Install nftables
  ansible.builtin.apt:
    name: nftables
    state: present
    install_recommends: false

# Resolve the names now, because DNS may be unavailable when the rules are loaded at boot.
- name: Resolve the host names
  ansible.builtin.command:
    argv: "{{ ['sh', '-euc', script, 'sh'] + names }}"
  register: invoke_kv_resolved
  changed_when: false
  check_mode: false
  vars:
    # The host's own name is omitted, because it reaches itself through the loopback interface.
    names: >-
      {{ (invoke_kv_members | rejectattr('host', 'equalto', inventory_hostname) | map(attribute='address') | list
      + invoke_kv_client_sources + invoke_kv_http_sources) | unique | reject('search', ':')
      | reject('match', '[0-9.]+([/-][0-9.]+)?$') | list }}
    script: |
      for name; do
        found=$(getent ahosts "$name" | awk '$2 == "STREAM" && $1 !~ /%/ { print $1 }' | sort -u)
        [ -n "$found" ] || { echo "cannot resolve $name; the firewall rules are unchanged" >&2; exit 1; }
        for address in $found; do echo "$name $address"; done
      done

- name: Write the firewall rules and the systemd unit that loads them
  invoke_kv_files:
    files:
      - path: /etc/nftables.d
        mode: "0755"
      - path: /etc/nftables.d/invoke-kv.nft
        content: "{{ lookup('ansible.builtin.template', 'firewall.nft.j2') }}"
        validate: nft --check --file %s
      - path: /etc/systemd/system/invoke-kv-firewall.service
        content: "{{ lookup('ansible.builtin.file', 'invoke-kv-firewall.service', rstrip=false) }}"
  register: invoke_kv_firewall_files

- name: Load the firewall rules now and at boot
  ansible.builtin.systemd_service:
    name: invoke-kv-firewall.service
    daemon_reload: true
    enabled: true
    state: reloaded # This also starts a stopped unit. Reloading unchanged rules has no effect.
  changed_when: false
  when: not (ansible_check_mode and invoke_kv_firewall_files is changed)

# If the included file is missing, this line prevents the host's rules from loading.
- name: Remove the obsolete invoke-kv include line from /etc/nftables.conf
  ansible.builtin.lineinfile:
    path: /etc/nftables.conf
    line: include "/etc/nftables.d/invoke-kv.nft"
    state: absent

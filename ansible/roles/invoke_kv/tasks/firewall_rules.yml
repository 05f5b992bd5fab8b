- name: Install nftables
  ansible.builtin.apt:
    name: nftables
    state: present
    install_recommends: false

# Now: at boot nobody may be there to ask.
- name: Resolve the host names
  ansible.builtin.command:
    argv: "{{ ['sh', '-euc', script, 'sh'] + names }}"
  register: invoke_kv_resolved
  changed_when: false
  check_mode: false
  vars:
    # The host's own name is not needed: it reaches itself through `lo`.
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
    state: reloaded # or started; nothing happens to rules that are the same
  changed_when: false
  when: not (ansible_check_mode and invoke_kv_firewall_files is changed)

# A line that keeps the host's own rules from being loaded when the file is missing.
- name: Remove the obsolete invoke-kv include line from /etc/nftables.conf
  ansible.builtin.lineinfile:
    path: /etc/nftables.conf
    line: include "/etc/nftables.d/invoke-kv.nft"
    state: absent

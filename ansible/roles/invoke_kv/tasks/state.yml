# Sets the facts invoke_kv_is_running, invoke_kv_is_blank, invoke_kv_beside and invoke_kv_there. The last has the
# `cluster`, `node` and `shards` of the stored data, the trusted CAs as `authorities`, and `is_founding` during a
# bootstrap.
- name: Read the service state, and the cluster name and node ID stored on disk
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        systemctl show --property=ActiveState,SubState,StatusText invoke-kv.service
        grep -q '^join = no' "$2/invoke-kvd.conf" 2>/dev/null && echo Founding=yes
        # A mount point cannot be renamed, and renaming a symbolic link would not move the data.
        if mountpoint -q "$1" || [ -L "$1" ]; then echo "Beside=$1/"; else echo "Beside=$1."; fi
        file=$1/identity # See raft/identity.h for the format.
        number() { od -An -v --endian=little -t "u$2" -j "$1" -N "$2" "$file" | tr -d ' '; }
        if [ -s "$file" ]; then
          belongs=yes
          if [ "$(head -c 8 "$file")" = IKVIDENT ] && [ "$(number 8 4)" = 1 ]; then
            echo "Shards=$(number 12 4)"
            echo "Node=$(number 16 8)"
            size=$(number 32 4)
            echo "Cluster=$(tail -c +37 "$file" | head -c "$size")"
            # The cluster ID is zero until all initial members have connected.
            [ "$(number $((36 + size)) 8)" != 0 ] || belongs=no
          fi
          echo "Belongs=$belongs"
        fi
        cat "$2/tls/ca.pem" 2>/dev/null || true
      - sh
      - "{{ invoke_kv_data_dir }}"
      - "{{ invoke_kv_etc }}"
  register: invoke_kv_found
  changed_when: false
  check_mode: false

- name: Record whether the node is running and has joined a cluster
  ansible.builtin.set_fact:
    # A failed node that systemd is about to restart does not count as running.
    invoke_kv_is_running: "{{ said is search(runs) and 'SubState=auto-restart' not in said }}"
    # A blank node belongs to no cluster yet, or is waiting to be added to one.
    invoke_kv_is_blank: >-
      {{ 'Belongs=yes' not in said or
      (said is search(runs) and said is search('StatusText=.*(' ~ invoke_kv_reasons.not_added ~ ')')) }}
    # The path prefix for directories that must be on the same disk as the data.
    invoke_kv_beside: "{{ said | regex_search('(?m)^Beside=(.*)$', '\\1') | first }}"
    invoke_kv_there:
      cluster: "{{ said | regex_search('(?m)^Cluster=(.*)$', '\\1') | default([''], true) | first }}"
      node: "{{ said | regex_search('(?m)^Node=(.*)$', '\\1') | default([''], true) | first }}"
      shards: "{{ said | regex_search('(?m)^Shards=(.*)$', '\\1') | default([''], true) | first }}"
      is_founding: "{{ 'Founding=yes' in said }}"
      authorities: "{{ said | regex_findall('BEGIN CERTIFICATE-----([^-]+)-----END') | map('regex_replace', '\\s', '') | list }}"
  vars:
    said: "{{ invoke_kv_found.stdout }}"
    runs: ActiveState=(active|activating|reloading)

# What the host has, as facts: invoke_kv_is_running, invoke_kv_is_blank, invoke_kv_beside, and invoke_kv_there with
# `cluster`, `node` and `shards` of its data, the `authorities` that it trusts, and whether it still founds.
- name: Read the service state, and the cluster name and node ID stored on disk
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        systemctl show --property=ActiveState,SubState,StatusText invoke-kv.service
        grep -q '^join = no' "$2/invoke-kvd.conf" 2>/dev/null && echo Founding=yes
        # What is a mount point cannot be renamed, nor is a link the folder.
        if mountpoint -q "$1" || [ -L "$1" ]; then echo "Beside=$1/"; else echo "Beside=$1."; fi
        file=$1/identity # raft/identity.h has its layout
        number() { od -An -v --endian=little -t "u$2" -j "$1" -N "$2" "$file" | tr -d ' '; }
        if [ -s "$file" ]; then
          belongs=yes
          if [ "$(head -c 8 "$file")" = IKVIDENT ] && [ "$(number 8 4)" = 1 ]; then
            echo "Shards=$(number 12 4)"
            echo "Node=$(number 16 8)"
            size=$(number 32 4)
            echo "Cluster=$(tail -c +37 "$file" | head -c "$size")"
            # Until all nodes of a new cluster have met.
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
    # One that failed and is to start again in a moment does not run.
    invoke_kv_is_running: "{{ said is search(runs) and 'SubState=auto-restart' not in said }}"
    # It belongs to no cluster, or waits to be added to one.
    invoke_kv_is_blank: >-
      {{ 'Belongs=yes' not in said or
      (said is search(runs) and said is search('StatusText=.*(' ~ invoke_kv_reasons.not_added ~ ')')) }}
    # Where things are put that are to be on the disk of the data, before the end of their names.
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

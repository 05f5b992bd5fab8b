- name: Rename the old certificate and key on the controller
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        now=$(date -u +%Y%m%dT%H%M%SZ)
        [ -s "$2/ca.key" ] || { echo "cannot sign a new certificate: the CA key $2/ca.key is missing or empty" >&2; exit 1; }
        [ ! -e "$1.key" ] || mv "$1.key" "$1.key.old-$now"
        mv "$1.pem" "$1.pem.old-$now"
      - sh
      - "{{ invoke_kv_pki_dir }}/node-{{ invoke_kv_node_id }}"
      - "{{ invoke_kv_pki_dir }}"
    removes: "{{ invoke_kv_pki_dir }}/node-{{ invoke_kv_node_id }}.pem"
  delegate_to: localhost
  become: false

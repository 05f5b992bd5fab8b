- name: Issue certificates on the controller
  delegate_to: localhost
  become: false
  run_once: true
  block:
    - name: Create a temporary file if the CA key is in a vault
      ansible.builtin.tempfile:
      register: invoke_kv_plain_key
      changed_when: false
      when: ca_key is exists and lookup('ansible.builtin.pipe', 'head -c 14 ' ~ ca_key | quote ~ ' || true') == '$ANSIBLE_VAULT'
      vars:
        ca_key: "{{ invoke_kv_pki_dir }}/ca.key"

    - name: Decrypt the CA key for openssl
      ansible.builtin.copy:
        src: "{{ invoke_kv_pki_dir }}/ca.key"
        dest: "{{ invoke_kv_plain_key.path }}"
        mode: "0600"
      changed_when: false
      diff: false
      when: invoke_kv_plain_key.path is defined

    # A certificate that expires soon or lacks a host name is renamed and reissued. That is skipped while a new CA is
    # being created, because no node trusts that CA yet. One process issues all certificates, so that only one CA is
    # created.
    - name: Issue the node certificates
      ansible.builtin.command:
        argv:
          - sh
          - -euc
          - |
            pki=$1 cluster=$2 days=$3 make=$4
            still_good() {
              openssl x509 -noout -checkend $((days * 86400)) -in "$node.pem" >/dev/null || return 1
              for name; do
                case $name in
                  *:*) kind=ip ;;
                  *[!0-9.]*) kind=host ;;
                  *) kind=ip ;;
                esac
                openssl x509 -noout -check$kind "$name" -in "$node.pem" | grep -q 'does match' || return 1
              done
            }
            while read -r id names; do
              node=$pki/node-$id
              set -f -- $names
              if [ -e "$node.pem" ] && [ -s "$pki/ca.key" ] && [ ! -e "$pki/trusted.pem.new" ] && ! still_good "$@"; then
                now=$(date -u +%Y%m%dT%H%M%SZ)
                [ ! -e "$node.key" ] || mv "$node.key" "$node.key.old-$now"
                mv "$node.pem" "$node.pem.old-$now"
              fi
              [ ! -e "$node.pem" ] || continue
              "$make" "$pki" "$cluster" "$id" "$@" </dev/null
              echo new certificate
            done
          - sh
          - "{{ invoke_kv_pki_dir }}"
          - "{{ invoke_kv_cluster }}"
          - "{{ invoke_kv_certificate_renew_days }}"
          - "{{ invoke_kv_make_certs }}"
        stdin_add_newline: false
        stdin: |
          {% for member in invoke_kv_members if member.host in ansible_play_batch %}
          {{ ([member.id, member.address, member.host] + hostvars[member.host].invoke_kv_certificate_names | default([])) | unique | join(' ') }}
          {% endfor %}
      environment:
        CA_KEY: "{{ invoke_kv_plain_key.path | default('') }}"
        DAYS: "{{ invoke_kv_certificate_days }}"
      register: invoke_kv_made
      changed_when: "'new certificate' in invoke_kv_made.stdout | default('')"

  always:
    - name: Remove the decrypted CA key
      ansible.builtin.file:
        path: "{{ invoke_kv_plain_key.path }}"
        state: absent
      changed_when: false
      when: invoke_kv_plain_key.path is defined

# A certificate and its key cannot be replaced atomically. That is safe, because a running node reads them only on a
# reload.
- name: Install the certificates, key and secrets
  invoke_kv_files:
    files: "{{ (certificates if (invoke_kv_pki_dir ~ '/node-' ~ invoke_kv_node_id ~ '.pem') is exists else []) + secrets }}"
    secrets:
      key: "{{ lookup('ansible.builtin.file', invoke_kv_pki_dir ~ '/node-' ~ invoke_kv_node_id ~ '.key', rstrip=false, errors='ignore') }}"
      admin: "{{ invoke_kv_admin_secret }}\n"
      service: "{{ invoke_kv_service_secret }}\n"
      next_admin: "{{ invoke_kv_admin_next_secret ~ '\n' if invoke_kv_admin_next_secret else '' }}"
      next_service: "{{ invoke_kv_service_next_secret ~ '\n' if invoke_kv_service_next_secret else '' }}"
  vars:
    # During a CA rotation, nodes trust the old CA, and also the new one once it is complete. See new_authority.yml.
    authorities:
      - "{{ invoke_kv_pki_dir }}/trusted.pem"
      - "{{ invoke_kv_pki_dir }}/trusted.pem.new"
      - "{{ invoke_kv_pki_dir }}/ca.pem"
    certificates: # They do not exist yet if the first run uses --check.
      - path: "{{ invoke_kv_etc }}/tls"
        group: invoke-kv
        mode: "0750"
      - path: "{{ invoke_kv_etc }}/tls/ca.pem"
        content: "{{ lookup('ansible.builtin.file', lookup('ansible.builtin.first_found', authorities), rstrip=false) }}"
        group: invoke-kv
      - path: "{{ invoke_kv_etc }}/tls/node.pem"
        content: "{{ lookup('ansible.builtin.file', invoke_kv_pki_dir ~ '/node-' ~ invoke_kv_node_id ~ '.pem', rstrip=false) }}"
        group: invoke-kv
      - path: "{{ invoke_kv_etc }}/tls/node.key"
        secret: key
        owner: invoke-kv
        group: invoke-kv
        mode: "0400"
    secrets:
      - path: "{{ invoke_kv_etc }}/admin.secret"
        secret: admin
        owner: invoke-kv
        group: invoke-kv
        mode: "0400"
      - path: "{{ invoke_kv_etc }}/service.secret"
        secret: service
        owner: invoke-kv
        group: invoke-kv
        mode: "0400"
      - path: "{{ invoke_kv_etc }}/admin.secret.next"
        secret: next_admin
        absent: "{{ not invoke_kv_admin_next_secret }}"
        owner: invoke-kv
        group: invoke-kv
        mode: "0400"
      - path: "{{ invoke_kv_etc }}/service.secret.next"
        secret: next_service
        absent: "{{ not invoke_kv_service_next_secret }}"
        owner: invoke-kv
        group: invoke-kv
        mode: "0400"

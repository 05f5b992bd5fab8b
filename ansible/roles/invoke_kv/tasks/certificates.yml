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

    # A renewed CA keeps its name and key, so nodes and clients can get it in any order. Only rotate-certs.yml renews it,
    # and only if make-certs created it. Three years include every CA that was created with the 825 days of a certificate.
    - name: Renew the CA if it has less than three years left
      ansible.builtin.command:
        argv:
          - sh
          - -euc
          - |
            pki=$1 cluster=$2 make=$3 ca=$1/ca.pem
            [ ! -e "$pki/trusted.pem.new" ] && [ "$(grep -c -e '-BEGIN ' "$ca")" = 1 ] || exit 0
            [ "$(openssl x509 -noout -issuer -nameopt RFC2253 -in "$ca")" = "issuer=CN=invoke-kv $cluster authority" ] || exit 0
            if ! openssl x509 -noout -checkend $((3 * 365 * 86400)) -in "$ca" >/dev/null; then
              # invoke_kv_make_certs may name a script that lacks the option, and would take it for a directory.
              if grep -qs -e --renew-ca "$(command -v "$make")"; then
                "$make" --renew-ca "$pki" "$cluster"
                echo new CA
              else
                echo not renewed
              fi
            fi
            # The bundle of an unfinished rotation needs the renewed CA too. Its second line has the serial number.
            if [ -e "$pki/trusted.pem" ] && ! grep -qxF "$(sed -n 2p "$ca")" "$pki/trusted.pem"; then
              cat "$ca" "$pki/trusted.pem" >"$pki/trusted.pem.part"
              mv "$pki/trusted.pem.part" "$pki/trusted.pem"
            fi
          - sh
          - "{{ invoke_kv_pki_dir }}"
          - "{{ invoke_kv_cluster }}"
          - "{{ invoke_kv_make_certs }}"
      environment:
        CA_KEY: "{{ invoke_kv_plain_key.path | default('') }}"
        DAYS: "{{ invoke_kv_certificate_days }}"
      register: invoke_kv_renewed
      changed_when: "'new CA' in invoke_kv_renewed.stdout | default('')"
      when: invoke_kv_renews_ca | default(false)

    - name: Warn that the CA was not renewed
      ansible.builtin.debug:
        msg: >-
          WARNING: The CA has less than three years left, but was not renewed, because {{ invoke_kv_make_certs }} lacks
          --renew-ca. Set invoke_kv_make_certs to the script of this release, and run rotate-certs.yml again.
      when: "'not renewed' in invoke_kv_renewed.stdout | default('')"

    # A certificate that expires soon, lacks a host name or has an expired CA is renamed and reissued. That is skipped
    # while a new CA is being created, because no node trusts that CA yet. One process issues all certificates, so that
    # only one CA is created.
    - name: Issue the node certificates
      ansible.builtin.command:
        argv:
          - sh
          - -euc
          - |
            pki=$1 cluster=$2 days=$3 make=$4 is_trusted=$5
            ca=$pki/ca.pem now=$(date -u +%Y%m%dT%H%M%SZ)
            if [ -s "$ca" ] && [ ! -e "$pki/trusted.pem.new" ]; then
              if [ "$(grep -c -e '-BEGIN ' "$ca")" = 1 ] && ! openssl x509 -noout -checkend 0 -in "$ca" >/dev/null; then
                echo "The CA in $ca has expired. Renew it with rotate-certs.yml, or replace it if it is your own." >&2
                exit 1
              fi
              # Nodes must not go on trusting a key that has been replaced.
              key_of() { openssl x509 -noout -pubkey -in "$1"; }
              [ ! -e "$ca.previous" ] || [ "$(key_of "$ca.previous")" = "$(key_of "$ca")" ] || rm "$ca.previous"
            fi
            still_good() {
              openssl x509 -noout -checkend $((days * 86400)) -in "$file.pem" >/dev/null || return 1
              if [ -e "$pki/trusted.pem" ] && openssl verify -CAfile "$pki/trusted.pem" "$file.pem" 2>&1 | grep -q 'has expired'; then
                return 1
              fi
              for name; do
                case $name in
                  *:*) kind=ip ;;
                  *[!0-9.]*) kind=host ;;
                  *) kind=ip ;;
                esac
                openssl x509 -noout -check$kind "$name" -in "$file.pem" | grep -q 'does match' || return 1
              done
            }
            retire() {
              [ ! -e "$file.key" ] || mv "$file.key" "$file.key.old-$now" || exit 1
              [ ! -e "$file.pem" ] || mv "$file.pem" "$file.pem.old-$now" || exit 1
            }
            retire_unless_good() {
              [ -e "$file.pem" ] && [ -s "$pki/ca.key" ] && [ ! -e "$pki/trusted.pem.new" ] && ! still_good "$@" && retire
            }
            retire_if_of_old_ca() {
              [ "$is_trusted" = yes ] && [ -e "$pki/trusted.pem" ] && ! openssl verify -CAfile "$ca" "$file.pem" >/dev/null 2>&1 && retire
            }
            while read -r id names; do
              file=$pki/node-$id
              set -f -- $names
              retire_unless_good "$@" || [ ! -e "$file.pem" ] || continue
              "$make" "$pki" "$cluster" "$id" "$@" </dev/null
              echo new certificate
            done
            file=$pki/client
            if retire_unless_good || retire_if_of_old_ca; then
              "$make" "$pki" "$cluster" ""
              echo new certificate for clients
            fi
          - sh
          - "{{ invoke_kv_pki_dir }}"
          - "{{ invoke_kv_cluster }}"
          - "{{ invoke_kv_certificate_renew_days }}"
          - "{{ invoke_kv_make_certs }}"
          - "{{ 'yes' if invoke_kv_ca_is_trusted | default(false) else 'no' }}"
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

    - name: Warn that the client certificate has been reissued
      ansible.builtin.debug:
        msg: >-
          WARNING: {{ invoke_kv_pki_dir }}/client.pem and client.key have been reissued. Give them to the clients that use
          them. The previous files are kept as *.old-TIME.
      when: "'new CA' in invoke_kv_renewed.stdout | default('') or 'for clients' in invoke_kv_made.stdout | default('')"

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
    # Nodes also get the CA from before a renewal, so that they report its expiry until the clients have the new one.
    previous: "{{ invoke_kv_pki_dir }}/ca.pem.previous"
    trusted: "{{ [lookup('ansible.builtin.first_found', authorities)] + ([previous] if previous is exists else []) }}"
    certificates: # They do not exist yet if the first run uses --check.
      - path: "{{ invoke_kv_etc }}/tls"
        group: invoke-kv
        mode: "0750"
      - path: "{{ invoke_kv_etc }}/tls/ca.pem"
        content: "{{ query('ansible.builtin.file', *trusted, rstrip=false) | join('') }}"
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

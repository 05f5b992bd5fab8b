# Tells the operator what the CA needs. A renewal of the node certificates does not extend it.
- name: Read the dates of the CA
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        end() { openssl x509 -noout -enddate -in "$1" | cut -d = -f 2; }
        if [ -s "$1" ] && ! openssl x509 -noout -checkend $((90 * 86400)) -in "$1" >/dev/null; then
          echo "WARNING: The CA in $1 is valid only until $(end "$1"). Renew it with rotate-certs.yml, or replace it if it is your own."
        fi
        if [ -s "$1.previous" ]; then
          echo "WARNING: The CA has been renewed. Clients that have the previous one can connect only until $(end "$1.previous")."
          echo "Give them $1, and the reissued client.pem and client.key if they use those: the old ones may expire as early."
          echo "Then delete $1.previous and run site.yml."
        fi
      - sh
      - "{{ invoke_kv_pki_dir }}/ca.pem"
  register: invoke_kv_ca_notice
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Warn about the CA
  ansible.builtin.debug:
    msg: "{{ invoke_kv_ca_notice.stdout_lines | join(' ') }}"
  when: invoke_kv_ca_notice.stdout | length > 0
  run_once: true

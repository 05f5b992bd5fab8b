# Installs certificates on a running node, and checks that the node uses them.
- name: Install the certificates
  ansible.builtin.import_tasks: certificates.yml

- name: Reload the certificates
  ansible.builtin.import_tasks: reread.yml

- name: Start the node if an expired certificate has kept it from starting
  ansible.builtin.systemd_service:
    name: invoke-kv.service
    state: started
    no_block: true
  when: invoke_kv_starts | default(false) | bool

- name: Check that the node presents the new certificate
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        file=$(openssl x509 -noout -fingerprint -sha256 -in "$2")
        shown=$(openssl s_client -connect "$1" </dev/null 2>/dev/null | openssl x509 -noout -fingerprint -sha256)
        [ "$file" = "$shown" ]
      - sh
      - "{{ invoke_kv_own_host }}:{{ invoke_kv_client_port }}"
      - "{{ invoke_kv_etc }}/tls/node.pem"
  register: invoke_kv_shown
  until: invoke_kv_shown.rc == 0
  retries: "{{ invoke_kv_wait_s if invoke_kv_starts | default(false) | bool else 10 }}"
  delay: 1
  changed_when: false
  when: not ansible_check_mode

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: wait_healthy.yml

# Repairs a cluster in which a CA or a node's certificate has expired. Such a cluster cannot become healthy one node at a
# time, so all hosts get their files together. Include look.yml first, in a play without `serial`.
- name: Check whether the installed certificates have expired
  ansible.builtin.command:
    argv: [openssl, verify, -CAfile, "{{ tls }}/ca.pem", -untrusted, "{{ tls }}/node.pem", "{{ tls }}/node.pem"]
  register: invoke_kv_verified
  changed_when: false
  failed_when: false
  check_mode: false
  vars:
    tls: "{{ invoke_kv_etc }}/tls"

# The marker makes a repeated run finish the repair, although the hosts already have valid files.
- name: Decide whether to repair the certificates
  ansible.builtin.set_fact:
    invoke_kv_has_expired: "{{ 'certificate has expired' in errors or (invoke_kv_pki_dir ~ '/repairing') is exists }}"
    invoke_kv_ca_has_expired: "{{ errors is search('at [1-9][0-9]* depth lookup: *certificate has expired') }}"
  vars:
    results: "{{ ansible_play_hosts | map('extract', hostvars, 'invoke_kv_verified') | list }}"
    errors: "{{ (results | map(attribute='stdout') | list + results | map(attribute='stderr') | list) | join(' ') }}"

- name: Repair the certificates
  when: invoke_kv_has_expired
  block:
    - name: Mark the repair as unfinished
      ansible.builtin.copy:
        content: ""
        dest: "{{ invoke_kv_pki_dir }}/repairing"
        mode: "0644"
      delegate_to: localhost
      become: false
      run_once: true

    # While the CA is valid, a new one has to wait, because clients still rely on the old one.
    - name: Replace the expired CA if a new one is wanted
      ansible.builtin.include_tasks: new_authority.yml
      when: (authority | default(false) | bool and invoke_kv_ca_has_expired) or (invoke_kv_pki_dir ~ '/trusted.pem.new') is exists

    - name: Renew what has expired, and start the stopped nodes
      ansible.builtin.include_tasks: renew.yml
      vars:
        invoke_kv_renews_ca: true
        invoke_kv_starts: "{{ not invoke_kv_is_blank }}"

    - name: Mark the repair as finished
      ansible.builtin.file:
        path: "{{ invoke_kv_pki_dir }}/repairing"
        state: absent
      delegate_to: localhost
      become: false
      run_once: true

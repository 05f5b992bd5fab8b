# Fails if the CA key is missing, so that no certificate is retired unless a replacement can be signed.
- name: Look for the CA key on the controller
  ansible.builtin.stat:
    path: "{{ invoke_kv_pki_dir }}/ca.key"
  register: invoke_kv_authority_key
  delegate_to: localhost
  become: false

- name: Look for files from an interrupted run
  ansible.builtin.stat:
    path: "{{ invoke_kv_pki_dir }}/trusted.pem.new"
  register: invoke_kv_authority_begun
  delegate_to: localhost
  become: false

- name: Check that the CA key exists or is being created
  ansible.builtin.assert:
    that: invoke_kv_authority_begun.stat.exists or (invoke_kv_authority_key.stat.exists and invoke_kv_authority_key.stat.size > 0)
    fail_msg: >-
      {{ invoke_kv_pki_dir }} has no ca.key, so this playbook cannot sign certificates. If you use an external CA, replace
      the old files with the ones that it issued, and run site.yml
    quiet: true

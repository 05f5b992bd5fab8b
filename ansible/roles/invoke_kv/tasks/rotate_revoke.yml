# A secret begins with a prefix of four characters and its public ID. Each file is optional. Ansible evaluates every
# variable that a condition names, even after a false `and`, so the test for the files is a condition of its own.
- name: Revoke the old Prometheus credential and the old project token
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + item.revoke + [old_id] }}"
  loop: "{{ invoke_kv_rotated }}"
  when:
    - saved is exists and (saved ~ '.next') is exists
    - old_id != lookup('ansible.builtin.file', saved ~ '.next')[4:20]
  register: invoke_kv_revoked
  changed_when: invoke_kv_revoked.rc == 0
  failed_when: invoke_kv_revoked.rc not in [0, 1]
  run_once: true
  vars:
    saved: "{{ invoke_kv_secrets_dir }}/{{ item.file }}"
    old_id: "{{ lookup('ansible.builtin.file', saved)[4:20] }}"

- name: Warn about old secrets that cannot be identified
  ansible.builtin.debug:
    msg: >-
      WARNING: {{ saved }} is missing, so this playbook cannot revoke the secret that it contained. If that secret is still
      valid, run `invoke-kv {{ item.revoke | join(' ') }} ID` on a node.
  loop: "{{ invoke_kv_rotated }}"
  when: saved is not exists and (saved ~ '.next') is exists
  run_once: true
  vars:
    saved: "{{ invoke_kv_secrets_dir }}/{{ item.file }}"

- name: Replace the old secrets on the controller
  ansible.builtin.command:
    argv: [mv, "{{ invoke_kv_secrets_dir }}/{{ item }}.next", "{{ invoke_kv_secrets_dir }}/{{ item }}"]
    removes: "{{ invoke_kv_secrets_dir }}/{{ item }}.next"
  loop: "{{ ['admin.secret', 'service.secret'] + invoke_kv_rotated | map(attribute='file') | list }}"
  delegate_to: localhost
  become: false
  run_once: true

- name: Install the secrets
  ansible.builtin.import_tasks: certificates.yml

- name: Reload the node's configuration
  ansible.builtin.import_tasks: reread.yml

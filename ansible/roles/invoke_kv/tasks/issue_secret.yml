# Runs the command invoke_kv_issue, and saves the secret that it prints as invoke_kv_issue_file on the controller.
- name: Create the secret for {{ invoke_kv_issue_file }}
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + invoke_kv_issue }}"
  register: invoke_kv_issued
  changed_when: true
  failed_when: false
  no_log: true
  run_once: true

- name: Check that the secret was created
  ansible.builtin.assert:
    that: invoke_kv_issued.rc == 0
    fail_msg: "{{ invoke_kv_issued.stderr }}"
    quiet: true
  run_once: true

- name: Save the secret on the controller
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - umask 077; mkdir -p "$1"; cat >"$1/$2.new"; mv "$1/$2.new" "$1/$2"
      - sh
      - "{{ invoke_kv_secrets_dir }}"
      - "{{ invoke_kv_issue_file }}"
    stdin: "{{ invoke_kv_issued.stdout }}"
  changed_when: true
  no_log: true
  delegate_to: localhost
  become: false
  run_once: true

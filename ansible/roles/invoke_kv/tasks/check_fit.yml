# Checks invoke_kv_to_check, a list of package files on the host, before anything is installed.
- name: Compare the packages with the host's architecture and libraries
  ansible.builtin.command:
    argv: "{{ ['sh', '-c', lookup('ansible.builtin.file', 'check-package-fit'), 'sh'] + invoke_kv_to_check }}"
  register: invoke_kv_fit
  changed_when: false
  failed_when: false
  when: not ansible_check_mode

- name: Report that the packages do not fit the host
  ansible.builtin.fail:
    msg: "The package does not fit {{ inventory_hostname }}, and was not installed. {{ invoke_kv_fit.stderr }}"
  when: invoke_kv_fit.rc | default(0) != 0

# If trusted.pem exists, the rotation has already begun and the warning is not repeated.
- name: Warn that clients with only the old CA will be disconnected
  ansible.builtin.debug:
    msg: >-
      WARNING: this run replaces the CA in one step. Applications that trust only the current ca.pem cannot connect to
      nodes with a new certificate until they have the new ca.pem. To avoid this, stop here and run
      rotate-certs.yml -e authority=true --tags trust; give them {{ invoke_kv_pki_dir }}/trusted.pem; then run
      rotate-certs.yml.
  run_once: true
  when: (invoke_kv_pki_dir ~ '/trusted.pem') is not exists

# A run without a terminal continues without confirmation.
- name: Ask for confirmation
  ansible.builtin.pause:
    prompt: Press Enter to continue, or Ctrl-C and then A to abort without changes
  when: (invoke_kv_pki_dir ~ '/trusted.pem') is not exists and not ansible_check_mode

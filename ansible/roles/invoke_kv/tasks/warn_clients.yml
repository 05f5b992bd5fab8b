# Once both authorities are there, an earlier run has said so.
- name: Tell which applications lose the cluster
  ansible.builtin.debug:
    msg: >-
      WARNING: this run changes the authority at once. Applications that know only the present ca.pem are cut off, each from
      the node that has its new certificate, until they have the new ca.pem. To spare them stop here, and run
      rotate-certs.yml -e authority=true --tags trust; give them {{ invoke_kv_pki_dir }}/trusted.pem; then run
      rotate-certs.yml.
  run_once: true
  when: (invoke_kv_pki_dir ~ '/trusted.pem') is not exists

# Where nobody can answer it goes on.
- name: Ask whether that is meant
  ansible.builtin.pause:
    prompt: Enter goes on; Ctrl-C, then A, stops, and nothing was changed
  when: (invoke_kv_pki_dir ~ '/trusted.pem') is not exists and not ansible_check_mode

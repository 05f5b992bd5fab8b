- name: Remove the bundle that trusts the old CA from the controller
  ansible.builtin.file:
    path: "{{ invoke_kv_pki_dir }}/{{ item }}"
    state: absent
  loop: # in this order: what is left of an earlier run must not outlive trusted.pem
    - trusted.pem.new
    - trusted.pem
  delegate_to: localhost
  become: false

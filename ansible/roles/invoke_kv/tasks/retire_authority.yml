- name: Remove the bundle that trusts the old CA from the controller
  ansible.builtin.file:
    path: "{{ invoke_kv_pki_dir }}/{{ item }}"
    state: absent
  loop: # Delete trusted.pem last, because it marks the rotation as unfinished.
    - trusted.pem.new
    - trusted.pem
  delegate_to: localhost
  become: false

- name: Generate the new admin and service secrets
  ansible.builtin.command:
    argv: [sh, -euc, 'umask 077; openssl rand -hex 32 >"$1.new"; mv "$1.new" "$1"', sh, "{{ next_file }}"]
    creates: "{{ next_file }}"
  loop: [admin, service]
  when: ('invoke_kv_' ~ item ~ '_secret') not in hostvars[inventory_hostname]
  register: invoke_kv_generated
  delegate_to: localhost
  become: false
  run_once: true
  vars:
    next_file: "{{ invoke_kv_secrets_dir }}/{{ item }}.secret.next"

- name: Install the secrets
  ansible.builtin.import_tasks: certificates.yml

- name: Reload the node's configuration
  ansible.builtin.import_tasks: reread.yml

- name: Rotate the credential of the backup jobs
  ansible.builtin.import_tasks: backup_login.yml
  vars:
    invoke_kv_login_mode: rotate

- name: Create a new Prometheus credential and a new project token
  ansible.builtin.include_tasks: issue_secret.yml
  loop: "{{ invoke_kv_rotated }}"
  when: saved is exists and (saved ~ '.next') is not exists
  run_once: true
  vars:
    saved: "{{ invoke_kv_secrets_dir }}/{{ item.file }}"
    invoke_kv_issue: "{{ item.create }}"
    invoke_kv_issue_file: "{{ item.file }}.next"

- name: Show the remaining steps
  ansible.builtin.debug:
    msg: >-
      Give the clients the secrets in {{ invoke_kv_secrets_dir }}/*.next, then run this playbook with -e step=revoke.
      {% for user in invoke_kv_generated.results | select('skipped') | map(attribute='item') %}
      The inventory sets the {{ user }} secret, so rotate it with invoke_kv_{{ user }}_next_secret.
      {% endfor %}
  run_once: true

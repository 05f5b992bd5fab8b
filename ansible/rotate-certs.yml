# Rotates the node certificates without downtime, and repairs a cluster whose certificates or CA have expired. A CA
# that has less than three years left is renewed for ten, with the same key. With -e authority=true, the playbook
# replaces the CA and its key instead:
#
#   ansible-playbook -i inventory/prod rotate-certs.yml
#   ansible-playbook -i inventory/prod rotate-certs.yml -e authority=true
#
# Old files stay on the controller as *.old-TIME. During a CA rotation, nodes trust both CAs while their
# certificates are replaced one at a time. Afterwards, clients cannot connect without the new ca.pem. To avoid
# an outage, run with --tags trust first, give clients trusted.pem, which has both CAs, and then run without
# tags.
- name: Create a new CA
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: trust
  tasks:
    - name: Check that no host is excluded
      ansible.builtin.assert:
        that: groups.invoke_kv | difference(ansible_play_hosts_all) | length == 0
        fail_msg: certificates must be rotated on all nodes in one run; do not use --limit
        quiet: true
      run_once: true # noqa run-once

    - name: Inspect the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    - name: Check that the CA key is available
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: needs_authority.yml
      run_once: true # noqa run-once

    - name: Repair expired certificates
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: repair_certificates.yml

    - name: Wait until the cluster is healthy
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Warn about the effect on clients
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: warn_clients.yml
      when: authority | default(false) | bool and 'trust' not in ansible_run_tags

    - name: Create the CA
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: new_authority.yml
      when: authority | default(false) | bool

- name: Make all nodes trust both CAs
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tags: trust
  tasks:
    - name: Install the CA bundle
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml
      vars:
        invoke_kv_renews_ca: true

# Clients may follow client.pem, so it must not change before all nodes trust its CA.
- name: Issue the client certificate of a new CA
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: trust
  tasks:
    - name: Reissue the client certificate if the old CA signed it
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: certificates.yml
      vars:
        invoke_kv_ca_is_trusted: true
      when: (invoke_kv_pki_dir ~ '/trusted.pem') is exists

- name: Issue new certificates
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Move the old certificate aside
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: retire_certificate.yml

    - name: Install the new certificate
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml

- name: Make all nodes trust only the new CA
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Remove the bundle that trusts the old CA from the controller
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: retire_authority.yml

    - name: Install the new CA
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml

- name: Show what the clients need
  hosts: invoke_kv
  gather_facts: false
  tags: trust
  tasks:
    - name: Warn if the CA needs attention
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: ca_notice.yml

# Gives each node a new certificate, and with -e authority=true makes a new authority as well, without a
# pause of the service:
#
#   ansible-playbook -i inventory/prod rotate-certs.yml
#   ansible-playbook -i inventory/prod rotate-certs.yml -e authority=true
#
# Old files stay on the controller as *.old-TIME. When the authority changes, the nodes trust both while
# their certificates change one after the other; afterwards clients need the new ca.pem, and those that
# run without it are cut off. To spare them, run with --tags trust first, give them trusted.pem, which has both,
# and run with nothing afterwards.
- name: Make a new authority
  hosts: invoke_kv
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: trust
  tasks:
    - name: All hosts take part
      ansible.builtin.assert:
        that: groups.invoke_kv | difference(ansible_play_hosts_all) | length == 0
        fail_msg: certificates are changed on all nodes together, without --limit
        quiet: true
      run_once: true # noqa run-once

    - name: Look at the node
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: look.yml

    - name: Look whether there is something to sign with
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: needs_authority.yml
      run_once: true # noqa run-once

    - name: Wait until the cluster is well
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: wait_healthy.yml
      run_once: true # noqa run-once

    - name: Warn of what becomes of applications
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: warn_clients.yml
      when: authority | default(false) | bool and 'trust' not in ansible_run_tags

    - name: Make it
      ansible.builtin.include_role:
        name: invoke_kv
        tasks_from: new_authority.yml
      when: authority | default(false) | bool

- name: Have all nodes trust both
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tags: trust
  tasks:
    - name: Put the list of authorities in place
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml

- name: Make new certificates
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Put the old certificate aside
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: retire_certificate.yml

    - name: Put the new one in place
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml

- name: Have all nodes trust the new authority only
  hosts: invoke_kv
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Forget the old one
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: retire_authority.yml

    - name: Put the authority in place
      ansible.builtin.import_role:
        name: invoke_kv
        tasks_from: renew.yml

# Shows the cluster status and each host's service state: ansible-playbook -i inventory/prod status.yml
- name: Show the cluster status
  hosts: invoke_kv
  become: true
  gather_facts: false
  tasks:
    - name: Query the service state # noqa command-instead-of-module
      ansible.builtin.command: systemctl show --property=ActiveState,StatusText,NRestarts invoke-kv.service
      register: invoke_kv_unit
      changed_when: false
      check_mode: false

    - name: Read the certificate's expiry
      ansible.builtin.command: openssl x509 -noout -enddate -in /etc/invoke-kv/tls/node.pem
      register: invoke_kv_enddate
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Read the expiry of the trusted CAs
      ansible.builtin.command: openssl storeutl -noout -text -certs /etc/invoke-kv/tls/ca.pem
      register: invoke_kv_authorities
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Show the service state
      ansible.builtin.debug:
        msg: "{{ invoke_kv_unit.stdout_lines + invoke_kv_enddate.stdout_lines + ca_dates }}"
      vars:
        ca_dates: "{{ invoke_kv_authorities.stdout | regex_findall('Not After *: (.*)') | map('regex_replace', '^', 'CA notAfter=') | list }}"

    - name: Query the cluster status
      ansible.builtin.command: invoke-kv --config /etc/invoke-kv/client.conf cluster status
      register: invoke_kv_status
      changed_when: false
      failed_when: false
      check_mode: false
      run_once: true # noqa run-once

    - name: Show the cluster status
      ansible.builtin.debug:
        msg: "{{ invoke_kv_status.stdout_lines + invoke_kv_status.stderr_lines }}"
      run_once: true # noqa run-once

    - name: Check that the cluster is healthy
      ansible.builtin.assert:
        that: invoke_kv_status.rc == 0
        fail_msg: The cluster is not healthy. See the service states and the cluster status above.
        quiet: true
      run_once: true # noqa run-once

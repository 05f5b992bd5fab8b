- name: Read the size of the host's memory
  ansible.builtin.command:
    argv: [awk, '/^MemTotal:/ { print $2 }', /proc/meminfo]
  register: invoke_kv_memory_kib
  changed_when: false
  check_mode: false

# A reload applies changes to the `node` lines and the placement settings, and `join` matters only when a node starts
# without data. Any other change requires a restart.
- name: Install the configuration
  invoke_kv_files:
    files:
      - path: "{{ invoke_kv_etc }}/invoke-kvd.conf"
        content: "{{ lookup('ansible.builtin.template', 'invoke-kvd.conf.j2') }}"
        group: invoke-kv
        mode: "0640"
        # Validate as the node's user, to check that it can also read the certificates and secrets.
        validate: >-
          sh -c 'install -o invoke-kv -m 0400 %s {{ checked }} &&
          runuser -u invoke-kv -- invoke-kvd --check-config --config {{ checked }};
          status=$?; rm -f {{ checked }}; exit $status'
        mark: "{{ invoke_kv_restart_mark }}"
        unmarked: "(node|join|replicas|zone|repair_after|move_rate) = "
      - path: /etc/systemd/system/invoke-kv.service.d
        mode: "0755"
      - path: /etc/systemd/system/invoke-kv.service.d/ansible.conf
        content: "{{ lookup('ansible.builtin.template', 'unit.conf.j2') }}"
        mark: "{{ invoke_kv_restart_mark }}"
      - path: "{{ invoke_kv_etc }}/client.conf"
        content: "{{ lookup('ansible.builtin.template', 'client.conf.j2') }}"
        group: invoke-kv # The backup jobs read this file.
        mode: "0640"
  vars:
    checked: /run/invoke-kv-checked.conf

- name: Update the node list in the backup configuration
  ansible.builtin.import_tasks: backup_login.yml
  vars:
    invoke_kv_login_mode: configure

- name: Write the targets for Prometheus
  ansible.builtin.import_tasks: targets.yml

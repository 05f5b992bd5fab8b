# Installs the requested version on a stopped node, and starts the node. It does not wait for a healthy cluster, because
# other nodes may also need repair.
- name: Install the packages
  ansible.builtin.include_tasks: install_package.yml
  vars:
    invoke_kv_to_install: "{{ invoke_kv_new }}"
  when: invoke_kv_installed != invoke_kv_wanted or 'Damaged=yes' in invoke_kv_query.stdout

- name: Check that this version accepts the configuration
  ansible.builtin.command: runuser -u invoke-kv -- invoke-kvd --check-config --config {{ invoke_kv_etc }}/invoke-kvd.conf
  changed_when: false

- name: Start the node # noqa command-instead-of-module
  ansible.builtin.command: "{{ item }}"
  loop:
    - systemctl daemon-reload
    - systemctl reset-failed invoke-kv.service
    - systemctl restart --no-block invoke-kv.service
    - rm -f {{ invoke_kv_restart_mark }}
  changed_when: true

- name: Wait until the node is running
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        for _ in $(seq "$1"); do
          state=$(systemctl show --property=ActiveState,NRestarts invoke-kv.service)
          case $state in
            *ActiveState=active*) exit 0 ;;
            *ActiveState=failed* | *NRestarts=[3-9]*) break ;;
          esac
          sleep 1
        done
        journalctl --unit=invoke-kv --lines=8 --output=cat --no-pager >&2
        exit 1
      - sh
      - "{{ invoke_kv_wait_s }}"
  register: invoke_kv_started
  changed_when: false
  failed_when: false

- name: Check that the node is running
  ansible.builtin.assert:
    that: invoke_kv_started.rc == 0
    fail_msg: >-
      {{ inventory_hostname }} was down before this run and still does not start with version {{ invoke_kv_wanted }};
      no running node was changed. The end of its journal: {{ invoke_kv_started.stderr }}
    quiet: true

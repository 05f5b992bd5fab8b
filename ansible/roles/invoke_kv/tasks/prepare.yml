- name: Validate the variables
  ansible.builtin.import_tasks: preflight.yml

- name: Install the packages
  ansible.builtin.import_tasks: packages.yml

- name: Skip hosts without the package in check mode
  ansible.builtin.meta: end_host
  when: ansible_check_mode and invoke_kv_installed | length == 0

- name: Install the certificates and secrets
  ansible.builtin.import_tasks: certificates.yml

- name: Install the configuration
  ansible.builtin.import_tasks: configuration.yml

- name: Configure scheduled backups
  ansible.builtin.import_tasks: schedule.yml

- name: Configure the firewall
  ansible.builtin.import_tasks: firewall.yml

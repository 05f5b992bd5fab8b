# Playbooks include this file before they change a host.
- name: Gather the node's state
  ansible.builtin.import_tasks: state.yml

- name: Check that the host belongs to this cluster
  ansible.builtin.import_tasks: belongs.yml

- name: Add the read replicas
  ansible.builtin.import_tasks: add_readers.yml

# A new cluster gets one project with a token, and the operator is shown how to connect to it.
- name: Create the first project
  ansible.builtin.import_tasks: first_project.yml
  when: invoke_kv_first_project | length > 0

# After this task, a node that starts without data waits to be added instead of bootstrapping a cluster.
- name: Disable bootstrap on all nodes
  ansible.builtin.lineinfile:
    path: "{{ invoke_kv_etc }}/invoke-kvd.conf"
    regexp: ^join =
    line: join = yes

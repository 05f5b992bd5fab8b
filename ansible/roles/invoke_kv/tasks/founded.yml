- name: Add the read replicas
  ansible.builtin.import_tasks: add_readers.yml

# What a new cluster is handed over with, once: a project, its token, and how an application uses them.
- name: Create the first project
  ansible.builtin.import_tasks: first_project.yml
  when: invoke_kv_first_project | length > 0

# From here on a node without data waits until it is added.
- name: Disable bootstrap on all nodes
  ansible.builtin.lineinfile:
    path: "{{ invoke_kv_etc }}/invoke-kvd.conf"
    regexp: ^join =
    line: join = yes

- name: Take the readers in
  ansible.builtin.import_tasks: add_readers.yml

# What a new cluster is handed over with, once: a project, its token, and how an application uses them.
- name: Make the first project
  ansible.builtin.import_tasks: first_project.yml
  when: invoke_kv_first_project | length > 0

# From here on a node without data waits until it is added.
- name: Let no node found a cluster ever again
  ansible.builtin.lineinfile:
    path: "{{ invoke_kv_etc }}/invoke-kvd.conf"
    regexp: ^join =
    line: join = yes

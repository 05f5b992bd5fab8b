- name: Make libraft0 from bookworm-backports available
  ansible.builtin.include_tasks: backports.yml
  when: invoke_kv_backports and 'needs backports' in invoke_kv_query.stdout

- name: Install from files
  ansible.builtin.include_tasks: install_files.yml
  when: invoke_kv_package_files | length > 0

- name: Install from the repository
  ansible.builtin.apt:
    name: "invoke-kv{{ '=' ~ invoke_kv_version if invoke_kv_version else '' }}"
    state: present
    update_cache: true
    install_recommends: false
  # With --check, a new repository has not really been added, so apt cannot find the package.
  when:
    - invoke_kv_package_files | length == 0
    - not (ansible_check_mode and invoke_kv_source is defined and invoke_kv_source is changed)

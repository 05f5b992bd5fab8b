# Copies the requested packages to the host. Sets invoke_kv_wanted to their version, invoke_kv_new to the files, and
# invoke_kv_wanted_level to their feature level.
- name: Read the package files' metadata
  ansible.builtin.command:
    argv: [dpkg-deb, --show, '--showformat=${Package} ${Version} ${Architecture} ${Provides}', "{{ item }}"]
  loop: "{{ invoke_kv_package_files }}"
  register: invoke_kv_files
  delegate_to: localhost
  become: false
  run_once: true
  changed_when: false
  check_mode: false

- name: Query the repository's version
  when: invoke_kv_package_files | length == 0 and invoke_kv_version | length == 0
  block:
    - name: Update the package lists
      ansible.builtin.apt:
        update_cache: true
      changed_when: false

    - name: Query the version that apt would install
      ansible.builtin.command: apt-cache policy invoke-kv
      environment:
        LC_ALL: C
      register: invoke_kv_candidate
      changed_when: false
      check_mode: false

- name: Check that a version is available
  ansible.builtin.assert:
    that: invoke_kv_version | length > 0 or invoke_kv_offered | length > 0
    fail_msg: >-
      {% if invoke_kv_package_files %}
      none of invoke_kv_package_files is the invoke-kv package
      {% else %}
      apt cannot find the package invoke-kv on {{ inventory_hostname }}: set invoke_kv_repository, or invoke_kv_package_files
      {% endif %}
    quiet: true

- name: Copy the packages to the host
  ansible.builtin.include_tasks: "{{ 'bring_files.yml' if is_in_files else 'find_package.yml' }}"
  vars:
    is_in_files: "{{ invoke_kv_package_files | length > 0 and invoke_kv_version in ['', invoke_kv_offered] }}"
    invoke_kv_find: "{{ invoke_kv_version or invoke_kv_offered }}"

- name: Check that the packages fit the host
  ansible.builtin.import_tasks: check_fit.yml
  vars:
    invoke_kv_to_check: "{{ invoke_kv_brought }}"

- name: Record the target version
  ansible.builtin.set_fact:
    invoke_kv_wanted: "{{ invoke_kv_version or invoke_kv_offered }}"
    invoke_kv_new: "{{ invoke_kv_brought }}"
    # Packages before level 3 do not declare their level.
    invoke_kv_wanted_level: "{{ invoke_kv_provides | regex_search('invoke-kv-level \\(= ([0-9]+)\\)', '\\1') | default(['2'], true) | first }}"

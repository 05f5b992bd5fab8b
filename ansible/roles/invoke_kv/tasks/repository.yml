# Adds the apt repository that provides invoke-kv.
- name: Create the directory for the repository key
  ansible.builtin.file:
    path: /etc/apt/keyrings
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Copy the repository key
  ansible.builtin.copy:
    src: "{{ invoke_kv_repository_key }}"
    dest: /etc/apt/keyrings/invoke-kv.asc
    owner: root
    group: root
    mode: "0644"

- name: Add the repository
  ansible.builtin.copy:
    dest: /etc/apt/sources.list.d/invoke-kv.sources
    content: |
      Types: deb
      URIs: {{ invoke_kv_repository }}
      Suites: {{ invoke_kv_repository_suite }}
      {% if invoke_kv_repository_components | length > 0 %}
      Components: {{ invoke_kv_repository_components }}
      {% endif %}
      Signed-By: /etc/apt/keyrings/invoke-kv.asc
    owner: root
    group: root
    mode: "0644"
  register: invoke_kv_source

- name: Update the repository's package lists
  ansible.builtin.apt:
    update_cache: true
  when: invoke_kv_source is changed and not ansible_check_mode
  changed_when: false

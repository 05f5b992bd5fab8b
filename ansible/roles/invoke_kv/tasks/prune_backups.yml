# Keeps the newest backups of backup.yml. Their names come from the host's clock, so those of the running cluster are ordered by
# their log indexes. The backups of an earlier cluster count as older, and the new backup is the newest in any case.
- name: List the backups
  ansible.builtin.find:
    paths: "{{ invoke_kv_backup_dir }}"
    file_type: directory
    patterns: "[0-9]*T[0-9]*Z"
  register: invoke_kv_backups

- name: Read their manifests
  ansible.builtin.command:
    argv: [cat, "{{ item }}/backup.json"]
  loop: "{{ invoke_kv_backups.files | map(attribute='path') | sort }}"
  register: invoke_kv_manifests
  changed_when: false
  failed_when: false
  check_mode: false

- name: Remove the oldest backups
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop: "{{ (ranked | from_json | sort | map('last') | list)[: surplus | int] }}"
  vars:
    surplus: "{{ [invoke_kv_backups.files | length - invoke_kv_backup_keep | int, 0] | max }}"
    new: "{{ invoke_kv_time.stdout }}"
    # Patterns are used because a corrupt manifest must not fail the playbook.
    id_pattern: '"cluster_id": *"([0-9a-f]+)"'
    index_pattern: '"index": *([0-9]+)'
    own_id: "{{ invoke_kv_manifests.results | selectattr('item', 'search', new) | map(attribute='stdout') | join | regex_findall(id_pattern) }}"
    ranked: >-
      {% set ranks = [] %}{% for read in invoke_kv_manifests.results %}
      {% set is_own = read.stdout | regex_findall(id_pattern) == own_id %}
      {% set position = read.stdout | regex_findall(index_pattern) | map('int') | sum if is_own else 0 %}
      {{ ranks.append([read.item | basename == new, position, read.item]) or '' }}
      {% endfor %}{{ ranks | to_json }}

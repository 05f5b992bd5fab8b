- name: Check that the variables are consistent
  ansible.builtin.assert:
    that: [ids | unique | length == ids | length and ids | min > 0, has_key, twice | length == 0, has_time]
    fail_msg: >-
      {% if twice | length > 0 %}
      invoke_kv_settings: {{ twice | join(', ') }} is managed by the role and cannot be set here
      {% elif not has_time %}
      invoke_kv_backup_at: {{ invoke_kv_backup_at }} is not a time of day, such as "22:30"
      {% elif not has_key %}
      invoke_kv_repository needs invoke_kv_repository_key: apt requires a signed repository
      {% else %}
      every host of the group {{ invoke_kv_group }} needs a unique invoke_kv_node_id of 1 or more
      {% endif %}
    quiet: true
  vars:
    ids: "{{ invoke_kv_members | map(attribute='id') | list }}"
    has_key: "{{ invoke_kv_repository | length == 0 or invoke_kv_repository_key | length > 0 }}"
    has_time: "{{ invoke_kv_backup_target | length == 0 or invoke_kv_backup_time is match('([01]?[0-9]|2[0-3]):[0-5][0-9](:00)?$') }}"
    twice: >-
      {{ invoke_kv_settings.keys() | intersect(['cluster', 'node_id', 'data_dir', 'node', 'join', 'role', 'shards',
      'replicas', 'zone', 'http_listen', 'auth', 'tls', 'peer_tls']) }}

- name: Warn about an even number of voters
  ansible.builtin.debug:
    msg: >-
      {% set n = voters | length %}{{ n }} voters tolerate the failure of {{ n // 2 - 1 }}, the same as {{ n - 1 }}
      voters, because a quorum must remain. Use {{ n - 1 }} or {{ n + 1 }} voters.
  run_once: true
  when: voters | length is divisibleby 2 and not 0 < invoke_kv_replicas | int < voters | length
  vars:
    voters: "{{ invoke_kv_members | rejectattr('role', 'equalto', 'reader') | list }}"

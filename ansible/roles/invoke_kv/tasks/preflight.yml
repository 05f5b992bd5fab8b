- name: Check that the variables are consistent
  ansible.builtin.assert:
    that: [ids | unique | length == ids | length and ids | min > 0, has_key, twice | length == 0, has_time]
    fail_msg: >-
      {% if twice | length > 0 %}
      invoke_kv_settings: {{ twice | join(', ') }} is written by the role itself
      {% elif not has_time %}
      invoke_kv_backup_at: {{ invoke_kv_backup_at }} is not a time of day, such as "22:30"
      {% elif not has_key %}
      invoke_kv_repository needs invoke_kv_repository_key: apt takes nothing that is not signed
      {% else %}
      every host of the group {{ invoke_kv_group }} needs an invoke_kv_node_id of its own, from 1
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
      {% set n = voters | length %}{{ n }} nodes that vote survive the loss of {{ n // 2 - 1 }}, no more than {{ n - 1 }}
      do, since a quorum must remain: {{ n - 1 }} or {{ n + 1 }} are better.
  run_once: true
  when: voters | length is divisibleby 2 and not 0 < invoke_kv_replicas | int < voters | length
  vars:
    voters: "{{ invoke_kv_members | rejectattr('role', 'equalto', 'reader') | list }}"

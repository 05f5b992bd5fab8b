# Shows what a restore will do, after bring_backup.yml or restore_beside.yml and while the nodes still run.
- name: Read the current number of keys
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'status', '--json'] }}"
  register: invoke_kv_before
  changed_when: false
  failed_when: false # The cluster may be down, which is often the reason for a restore.
  when: invoke_kv_is_running

- name: Describe the restore
  ansible.builtin.set_fact:
    invoke_kv_restore_summary:
      - "{{ source }}"
      - "destination: cluster {{ invoke_kv_cluster }}, {{ destination }}"
  vars:
    staged: "{{ invoke_kv_staged.stdout_lines | default([]) }}"
    # Earlier releases print only the time of each shard.
    source: >-
      {{ invoke_kv_verified.stdout | regex_replace('^good:', 'source:') if moment == ''
         else staged | select('match', 'source: ') | first | default(staged | select('search', ': as of ') | join('; ')) }}
    statuses: >-
      {{ ansible_play_hosts | map('extract', hostvars, 'invoke_kv_before') | selectattr('stdout', 'defined')
         | map(attribute='stdout') | select('match', '[{]') | map('from_json') | selectattr('shards', 'defined') | list }}
    counts: "{{ (statuses | first | default({'shards': []})).shards | map(attribute='keys', default=none) | select('integer') | list }}"
    destination: >-
      {{ 'with ' ~ counts | sum ~ ' keys before the restore' if counts and counts | length == statuses[0].shards | length
         else 'whose keys cannot be counted because it is not fully running' }}

- name: Show what the restore will do
  ansible.builtin.debug:
    msg: "{{ invoke_kv_restore_summary }}"
  run_once: true

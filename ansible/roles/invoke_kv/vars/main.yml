# Derived; to be used, but not to be set.
invoke_kv_etc: /etc/invoke-kv
invoke_kv_data_dir: /var/lib/invoke-kv
# There from before something changes that a node reads only when it starts, until it has: whoever is cut off
# in between, the next run restarts the node.
invoke_kv_restart_mark: /run/invoke-kv.restart
# Patterns that find reason codes (docs/reasons.md) in a message. The phrases identify messages that have no tag.
invoke_kv_reasons:
  bootstrapping: '\[bootstrapping[] ]|waiting until all other nodes'
  not_added: '\[not_added[] ]|no member of the cluster'
  unknown_node: '\[unknown_node[] ]|s configuration: write its'
  cannot_drain: '\[(not_drainable|placement_disabled|too_few_nodes)[] ]|or no member|every node has every shard|would be left for'
  no_credentials: '\[level_required[] ]|unknown command'
  project_exists: exists already
# What packages.yml and upgrade_look.yml asked for; empty without the package.
invoke_kv_installed: "{{ (invoke_kv_query.stdout ~ '\n').splitlines() | first }}"
# The version that invoke_kv_package_files have, or else apt; wanted.yml asked for it.
invoke_kv_offered: "{{ invoke_kv_offered_file if invoke_kv_package_files else invoke_kv_offered_by_apt }}"
invoke_kv_offered_file: >-
  {{ (invoke_kv_files.results | map(attribute='stdout') | select('match', 'invoke-kv ') | first | default(' ')).split(' ')[1] }}
invoke_kv_offered_by_apt: "{{ invoke_kv_candidate.stdout | default('') | regex_findall('Candidate: ([0-9][^ \n]*)') | join }}"
invoke_kv_own_address: "{{ invoke_kv_address | default(ansible_host | default(inventory_hostname)) }}"
# As it stands before a port.
invoke_kv_own_host: "{{ '[' ~ invoke_kv_own_address ~ ']' if ':' in invoke_kv_own_address else invoke_kv_own_address }}"
# Every node of the inventory, whatever --limit says, in the order of their numbers; but for one that
# is being removed, and those that will be added later.
invoke_kv_members: >-
  {%- set members = [] -%}
  {%- for host in groups[invoke_kv_group] if host not in [invoke_kv_without | default('')] + groups.invoke_kv_later | default([]) -%}
  {%- set address = hostvars[host].invoke_kv_address | default(hostvars[host].ansible_host | default(host)) -%}
  {%- set _ = members.append({'id': hostvars[host].invoke_kv_node_id | int, 'host': host,
  'address': address, 'shown': '[' ~ address ~ ']' if ':' in address else address,
  'role': hostvars[host].invoke_kv_role | default('voter')}) -%}
  {%- endfor -%}
  {{ members | sort(attribute='id') }}
# YAML makes 1350 of a 22:30 without quotes, and 81000 of 22:30:00. Whatever else is no time stays as it is.
invoke_kv_backup_time: >-
  {%- set at = invoke_kv_backup_at | string | trim -%}
  {%- set minutes = at | int // (60 if at | int >= 3600 else 1) if at is match('[1-9][0-9]*$') else 0 -%}
  {{ '%02d:%02d' | format(minutes // 60, minutes % 60) if 60 <= minutes < 1440 else at }}
invoke_kv_cli: [invoke-kv, --config, /etc/invoke-kv/client.conf]
invoke_kv_http_is_remote: "{{ invoke_kv_http_listen is not match('127[.]|localhost:|.::1]') }}"
invoke_kv_backup_user: backup-node-{{ invoke_kv_node_id }}

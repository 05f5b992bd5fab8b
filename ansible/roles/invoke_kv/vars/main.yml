# Internal variables. Playbooks can read them, but an inventory must not set them.
invoke_kv_etc: /etc/invoke-kv
invoke_kv_data_dir: /var/lib/invoke-kv
# This file is created before a change that requires a restart, and is deleted after the restart. If a run is
# interrupted in between, the next run restarts the node.
invoke_kv_restart_mark: /run/invoke-kv.restart
# Patterns that find reason codes (docs/reasons.md) in a message. The phrases identify messages that have no tag.
invoke_kv_reasons:
  bootstrapping: '\[bootstrapping[] ]|waiting until all other nodes'
  not_added: '\[not_added[] ]|no member of the cluster'
  unknown_node: '\[unknown_node[] ]|s configuration: write its'
  cannot_drain: '\[(not_drainable|placement_disabled|too_few_nodes)[] ]|or no member|every node has every shard|would be left for'
  no_credentials: '\[level_required[] ]|unknown command'
  project_exists: exists already
# The installed version, as queried by packages.yml or upgrade_look.yml. It is empty if the package is not installed.
invoke_kv_installed: "{{ (invoke_kv_query.stdout ~ '\n').splitlines() | first }}"
# The version of invoke_kv_package_files, or otherwise the version that apt offers, as queried by wanted.yml.
invoke_kv_offered: "{{ invoke_kv_offered_file if invoke_kv_package_files else invoke_kv_offered_by_apt }}"
invoke_kv_offered_file: >-
  {{ (invoke_kv_files.results | map(attribute='stdout') | select('match', 'invoke-kv ') | first | default(' ')).split(' ')[1] }}
invoke_kv_offered_by_apt: "{{ invoke_kv_candidate.stdout | default('') | regex_findall('Candidate: ([0-9][^ \n]*)') | join }}"
invoke_kv_own_address: "{{ invoke_kv_address | default(ansible_host | default(inventory_hostname)) }}"
# The address for use in HOST:PORT, where an IPv6 address needs brackets.
invoke_kv_own_host: "{{ '[' ~ invoke_kv_own_address ~ ']' if ':' in invoke_kv_own_address else invoke_kv_own_address }}"
# All nodes of the inventory, sorted by ID and regardless of --limit. It omits a node that is being removed, and nodes
# that will be added later.
invoke_kv_members: >-
  {%- set members = [] -%}
  {%- for host in groups[invoke_kv_group] if host not in [invoke_kv_without | default('')] + groups.invoke_kv_later | default([]) -%}
  {%- set address = hostvars[host].invoke_kv_address | default(hostvars[host].ansible_host | default(host)) -%}
  {%- set _ = members.append({'id': hostvars[host].invoke_kv_node_id | int, 'host': host,
  'address': address, 'shown': '[' ~ address ~ ']' if ':' in address else address,
  'role': hostvars[host].invoke_kv_role | default('voter')}) -%}
  {%- endfor -%}
  {{ members | sort(attribute='id') }}
# YAML parses an unquoted 22:30 as 1350, and 22:30:00 as 81000. This converts such numbers back, and keeps other values.
invoke_kv_backup_time: >-
  {%- set at = invoke_kv_backup_at | string | trim -%}
  {%- set minutes = at | int // (60 if at | int >= 3600 else 1) if at is match('[1-9][0-9]*$') else 0 -%}
  {{ '%02d:%02d' | format(minutes // 60, minutes % 60) if 60 <= minutes < 1440 else at }}
invoke_kv_cli: [invoke-kv, --config, /etc/invoke-kv/client.conf]
invoke_kv_http_is_remote: "{{ invoke_kv_http_listen is not match('127[.]|localhost:|.::1]') }}"
invoke_kv_backup_user: backup-node-{{ invoke_kv_node_id }}

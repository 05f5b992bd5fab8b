# Refuses to bootstrap a cluster if one already exists.
- name: Check the preconditions for bootstrap
  ansible.builtin.assert:
    that: [are_all_blank, others | length == 0, missing | length == 0, are_enough]
    fail_msg: >-
      {% if not are_all_blank %}
      {{ blank | join(', ') }} {{ 'has' if blank | length == 1 else 'have' }} an empty data directory or never joined
      the cluster {{ invoke_kv_cluster }}, and this run cannot bootstrap a new cluster.
      Bootstrapping requires all hosts, with empty data directories and without --limit{{ '; ' ~
      groups.invoke_kv_down | join(', ') ~ ' did not answer' if groups.invoke_kv_down is defined else '' }}. If the cluster
      already exists, use add-node.yml for a new host, replace-node.yml for one that lost its disk.
      {% elif others | length > 0 %}
      {{ invoke_kv_pki_dir }} already has certificates for nodes of {{ invoke_kv_cluster }} that are not in this inventory
      ({{ others | join(', ') }}). Put {{ blank | join(', ') }} into the inventory of that cluster and run add-node.yml; or,
      if that cluster no longer exists, move the directory away.
      {% elif missing | length > 0 %}
      invoke_kv_package_files names {{ missing | join(', ') }}, which does not exist: build the packages with scripts/package.
      {% else %}
      This would bootstrap a cluster {{ invoke_kv_cluster }} of {{ invoke_kv_members | map(attribute='host') | join(', ') }}
      alone, which cannot tolerate a node failure. If the cluster already exists, add its other hosts to this inventory
      and run add-node.yml for the new host. To bootstrap anyway, pass -e fewer_than_three=true.
      {% endif %}
      Nothing was changed
    quiet: true
  run_once: true
  when: blank | length > 0
  vars:
    looked_at: "{{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('invoke_kv_is_blank', 'defined') | list }}"
    blank: "{{ looked_at | selectattr('invoke_kv_is_blank') | map(attribute='inventory_hostname') | list }}"
    are_all_blank: "{{ groups[invoke_kv_group] | difference(blank) | length == 0 }}"
    missing: "{{ invoke_kv_package_files | select('match', '/') | reject('exists') | list }}"
    are_enough: "{{ invoke_kv_members | rejectattr('role', 'equalto', 'reader') | length >= 3 or fewer_than_three | default(false) | bool }}"
    others: >-
      {{ (query('ansible.builtin.fileglob', invoke_kv_pki_dir ~ '/node-*.pem') if invoke_kv_pki_dir is directory else [])
      | map('basename') | sort | difference(invoke_kv_members | map(attribute='id') | map('regex_replace', '^(.*)$', 'node-\1.pem') | list) }}

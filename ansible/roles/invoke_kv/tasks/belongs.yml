# Refuses a host that belongs to another cluster or was set up from another inventory, because its node could not start
# with the files that this run would install. Include state.yml first.
- name: Check that the host matches this cluster and inventory
  ansible.builtin.assert:
    that: [has_its_data, knows_its_authority, knows_its_secrets]
    fail_msg: >-
      {% if not has_its_data %}
      {{ inventory_hostname }} is node {{ invoke_kv_there.node }} of the cluster {{ invoke_kv_there.cluster }}, with
      {{ invoke_kv_there.shards }} shards. This inventory ({{ inventory_dir }}) defines it as node {{ invoke_kv_node_id }} of
      {{ invoke_kv_cluster }}, with {{ invoke_kv_shards }} shards; these values cannot be changed.
      {{ 'To reassign the host to ' ~ invoke_kv_cluster ~ ', pass -e instead_of=' ~ invoke_kv_there.cluster ~ '.' if takes_data_away else
      'The node has no data yet: to start over, stop invoke-kv there and remove ' ~ invoke_kv_data_dir ~ '.' if invoke_kv_is_blank else '' }}
      {% elif not knows_its_authority %}
      {{ inventory_hostname }} is a node of the cluster {{ invoke_kv_cluster }}, but trusts a CA that
      {{ invoke_kv_pki_dir }} does not have: this is not the inventory that set the cluster up, or its folders pki and
      secrets are missing. Copy them from the original inventory. If you are replacing the CA, keep the old certificate
      as {{ invoke_kv_pki_dir }}/ca.pem.old.
      {% else %}
      {{ inventory_hostname }} is a node of the cluster {{ invoke_kv_cluster }}, whose secrets this inventory does not
      have: copy the directory {{ invoke_kv_secrets_dir }} from the original inventory, or set invoke_kv_admin_secret and
      invoke_kv_service_secret.
      {% endif %}
      Nothing was changed
    quiet: true
  vars:
    takes_data_away: "{{ invoke_kv_takes_data_away | default(false) }}"
    has_its_data: >-
      {{ invoke_kv_there.cluster in ['', invoke_kv_cluster, instead_of | default('')] and (takes_data_away or
      (invoke_kv_there.node in ['', invoke_kv_node_id | string] and invoke_kv_there.shards in ['', invoke_kv_shards | string])) }}
    files: >-
      {{ query('ansible.builtin.fileglob', invoke_kv_pki_dir ~ '/ca.pem*', invoke_kv_pki_dir ~ '/trusted.pem*')
      if invoke_kv_pki_dir is directory else [] }}
    known: >-
      {{ (query('ansible.builtin.file', *files) if files else []) | join('') |
      regex_findall('BEGIN CERTIFICATE-----([^-]+)-----END') | map('regex_replace', '\s', '') | list }}
    knows_its_authority: >-
      {{ invoke_kv_is_blank or invoke_kv_there.authorities | length == 0 or
      invoke_kv_there.authorities | intersect(known) | length > 0 }}
    knows_its_secrets: >-
      {{ invoke_kv_is_blank or invoke_kv_secrets_dir is directory or
      (hostvars[inventory_hostname].invoke_kv_admin_secret is defined and
      hostvars[inventory_hostname].invoke_kv_service_secret is defined) }}

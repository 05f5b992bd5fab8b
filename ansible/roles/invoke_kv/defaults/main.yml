# Role variables. meta/argument_specs.yml documents them and validates them at the start of a run. Two are
# required and have no default: invoke_kv_cluster, and invoke_kv_node_id for each host.

# --- hosts and addresses
invoke_kv_group: invoke_kv
# invoke_kv_address is the host's address for clients and peers. Default: ansible_host, or the inventory name.
invoke_kv_client_port: 7101
invoke_kv_peer_port: 7201
invoke_kv_http_listen: 127.0.0.1:7301

# --- packages
invoke_kv_package_files: []
invoke_kv_version: ""
invoke_kv_repository: ""
invoke_kv_repository_suite: ./
invoke_kv_repository_components: ""
invoke_kv_repository_key: ""
invoke_kv_backports: true
invoke_kv_level_after: ""

# --- the node
invoke_kv_shards: 8
invoke_kv_replicas: 0
invoke_kv_zone: ""
invoke_kv_settings: {}
invoke_kv_unit_settings: {}
invoke_kv_first_project: app
invoke_kv_uid: 0

# --- secrets and certificates, on the controller
invoke_kv_secrets_dir: "{{ inventory_dir }}/secrets/{{ invoke_kv_cluster }}"
# Unlike the file lookup, the password lookup does not decrypt a file that was encrypted with Ansible Vault.
invoke_kv_admin_secret: >-
  {%- set path = invoke_kv_secrets_dir ~ '/admin.secret' -%}
  {%- set text = lookup('ansible.builtin.password', path, length=43, chars=['ascii_letters', 'digits']) -%}
  {{ lookup('ansible.builtin.file', path) if text.startswith('$ANSIBLE_VAULT') else text }}
invoke_kv_admin_next_secret: >-
  {%- set path = invoke_kv_secrets_dir ~ '/admin.secret.next' -%}
  {{ lookup('ansible.builtin.file', path) if path is exists else '' }}
invoke_kv_service_secret: >-
  {%- set path = invoke_kv_secrets_dir ~ '/service.secret' -%}
  {%- set text = lookup('ansible.builtin.password', path, length=43, chars=['ascii_letters', 'digits']) -%}
  {{ lookup('ansible.builtin.file', path) if text.startswith('$ANSIBLE_VAULT') else text }}
invoke_kv_service_next_secret: >-
  {%- set path = invoke_kv_secrets_dir ~ '/service.secret.next' -%}
  {{ lookup('ansible.builtin.file', path) if path is exists else '' }}
invoke_kv_pki_dir: "{{ inventory_dir }}/pki/{{ invoke_kv_cluster }}"
invoke_kv_make_certs: "{{ playbook_dir }}/../scripts/make-certs"
invoke_kv_certificate_days: 825
invoke_kv_certificate_renew_days: 30
invoke_kv_certificate_names: []
invoke_kv_tls_clients: "off"

# --- firewall
invoke_kv_firewall: false
invoke_kv_client_sources: []
invoke_kv_http_sources: []

# --- on-demand backups (backup.yml)
invoke_kv_backup_dir: /var/backups/invoke-kv
invoke_kv_backup_keep: 7
invoke_kv_backup_fetch_dir: ""

# --- scheduled backups and log archiving
invoke_kv_backup_target: ""
invoke_kv_backup_key: ""
invoke_kv_backup_access_key: ""
invoke_kv_backup_secret_key: ""
invoke_kv_backup_at: "03:00"
invoke_kv_backup_keep_daily: 7
invoke_kv_backup_keep_weekly: 4
invoke_kv_backup_keep_monthly: 12
invoke_kv_backup_keep_archive_days: 0
invoke_kv_backup_rate: ""
invoke_kv_backup_scratch: ""
invoke_kv_backup_read_only: false

# --- timeouts, in seconds
invoke_kv_wait_s: 180
invoke_kv_drain_s: 21600

# --- monitoring
invoke_kv_prometheus_targets_file: ""
invoke_kv_metrics_auth: false

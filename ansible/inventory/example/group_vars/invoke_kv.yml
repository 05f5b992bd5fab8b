# Cluster settings. For all variables, see roles/invoke_kv/defaults/main.yml.
ansible_user: root

# The cluster name and each host's invoke_kv_node_id cannot change after bootstrap.
invoke_kv_cluster: prod

# With more than three hosts, this stores each shard on three of them, spread across invoke_kv_zone values.
# invoke_kv_replicas: 3

# The latest package built by scripts/package. To install from apt, use [] and set invoke_kv_repository.
invoke_kv_package_files: ["{{ (playbook_dir ~ '/../build-package/newest.deb') | realpath }}"]

# Additional settings for invoke-kvd.conf(5).
invoke_kv_settings:
  default_quota: 1GiB

# Allow client connections only from these networks and from the nodes.
# invoke_kv_firewall: true
# invoke_kv_client_sources: [10.0.1.0/24]

# A load balancer checks the HTTP port, which listens only on loopback by default. See docs/operations.md#load-balancing.
# invoke_kv_http_listen: "{{ invoke_kv_own_host }}:7301"
# invoke_kv_certificate_names: [kv.example.org]

# Daily backups and point-in-time recovery. Without a target, nothing is backed up. See docs/backups.md.
# The target can be a directory that is mounted on all hosts, which then need the same ID for the user invoke-kv:
# invoke_kv_backup_target: /mnt/backups/invoke-kv
# invoke_kv_uid: 7101
#
# It can also be a bucket. Keep its keys in Ansible Vault:
# invoke_kv_backup_target: s3://BUCKET/prod?endpoint=https://HOST&region=REGION
# invoke_kv_backup_access_key: "{{ vault_backup_access_key }}"
# invoke_kv_backup_secret_key: "{{ vault_backup_secret_key }}"
#
# To encrypt the backups, generate a key with `openssl rand -hex 32`. No backup can be restored without it.
# invoke_kv_backup_key: "{{ vault_backup_key }}"

# Monitoring. Set invoke_kv_http_listen as shown above, and give Prometheus this list of targets, the secret in
# secrets/prod/prometheus.secret, and monitoring/alerts.yml. See docs/metrics.md#prometheus-and-grafana.
# invoke_kv_prometheus_targets_file: "{{ inventory_dir }}/prometheus-targets.yml"

# If invoke_kv_http_listen is not a loopback address, Prometheus must use TLS and its own credential.
invoke_kv_metrics_auth: true

# To use your own secret instead of a generated one, encrypt it with ansible-vault encrypt_string.
# invoke_kv_admin_secret: !vault |
#   $ANSIBLE_VAULT;1.1;AES256
#   ...

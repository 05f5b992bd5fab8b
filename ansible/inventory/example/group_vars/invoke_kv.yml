# Settings of the cluster; all of them: roles/invoke_kv/defaults/main.yml
ansible_user: root

# Never changes once the cluster has started, nor does a host's invoke_kv_node_id.
invoke_kv_cluster: prod

# For more hosts than three: each shard on three of them, in different invoke_kv_zone where hosts have one.
# invoke_kv_replicas: 3

# What scripts/package built last. For packages of an apt repository: [], see invoke_kv_repository.
invoke_kv_package_files: ["{{ (playbook_dir ~ '/../build-package/newest.deb') | realpath }}"]

# More lines of invoke-kvd.conf(5).
invoke_kv_settings:
  default_quota: 1GiB

# Only these may connect; the nodes themselves always may.
# invoke_kv_firewall: true
# invoke_kv_client_sources: [10.0.1.0/24]

# Rather than generated on the controller: ansible-vault encrypt_string
# invoke_kv_admin_secret: !vault |
#   $ANSIBLE_VAULT;1.1;AES256
#   ...

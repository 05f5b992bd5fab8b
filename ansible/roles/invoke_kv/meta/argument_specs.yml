argument_specs:
  main:
    short_description: A node of an invoke-kv cluster
    description:
      - Installs the packages, certificates, secrets and configuration of one node, and starts it.
      - Never restarts a running node; site.yml performs rolling restarts.
    options:
      invoke_kv_cluster: &cluster
        description: Cluster name, using only A-Z a-z 0-9 . _ and -. It cannot be changed.
        type: str
        required: true
      invoke_kv_node_id: &node_id
        description: Unique ID of this host's node. It must never be changed or reused.
        type: int
        required: true
      invoke_kv_role:
        description:
          - A reader is a read replica. It stores every shard, never votes and never delays writes.
          - To change it, remove the node, empty its data directory and add it again.
        type: str
        choices: [voter, reader]
        default: voter
      invoke_kv_group:
        description: Group of the inventory whose hosts are the cluster's nodes.
        type: str
        default: invoke_kv
      invoke_kv_address:
        description: Name or address under which clients and the other nodes reach this host.
        type: str
      invoke_kv_client_port:
        description: Port for clients.
        type: int
        default: 7101
      invoke_kv_peer_port:
        description: Port for peer connections.
        type: int
        default: 7201
      invoke_kv_http_listen:
        description: HTTP address and port for metrics and health checks. A non-loopback address exposes them to the network.
        type: str
        default: 127.0.0.1:7301
      invoke_kv_package_files:
        description: Package files on the controller. If empty, the package is installed from apt (see invoke_kv_repository).
        type: list
        elements: path
        default: []
      invoke_kv_version:
        description:
          - Version of the package, such as 0.1.20261222001445-1+deb12. upgrade.yml takes it from invoke_kv_package_files,
            from the hosts' package cache in /var/cache/invoke-kv, or from apt.
          - If empty, the version of invoke_kv_package_files is used, or else the newest version available from apt.
        type: str
        default: ""
      invoke_kv_repository:
        description: Address of an apt repository with invoke-kv, which is added to each host. Empty means that none is added.
        type: str
        default: ""
      invoke_kv_repository_suite:
        description: Suite of the repository. Use ./ for a flat repository.
        type: str
        default: ./
      invoke_kv_repository_components:
        description: Components of the repository, such as main. Leave empty for a flat repository.
        type: str
        default: ""
      invoke_kv_repository_key:
        description: File on the controller with the public key that signs the repository, in the form of gpg --armor --export.
        type: str
        default: ""
      invoke_kv_backports:
        description: Add bookworm-backports on Debian 12, when its libraft0 is missing.
        type: bool
        default: true
      invoke_kv_shards:
        description: Initial number of shards, 1 to 1024. Do not change it when shards split.
        type: int
        default: 8
      invoke_kv_replicas:
        description:
          - Replication factor (voters per shard), 3 to 9, the same for all hosts. With 0, every node stores every shard.
          - Required for more than 16 voting nodes. Releases without replica placement accept only 0.
        type: int
        default: 0
      invoke_kv_zone:
        description: The host's failure domain, such as a rack. Each shard's replicas are spread across zones.
        type: str
        default: ""
      invoke_kv_settings:
        description: Additional settings for invoke-kvd.conf(5).
        type: dict
        default: {}
      invoke_kv_unit_settings:
        description: >-
          Additional settings for the systemd unit's [Service] section, such as MemoryMax. The server fits its memory
          settings to that limit, or else to the host's memory. It should have at least 1 GiB. On a host with
          less than 2.5 GiB, MemoryHigh defaults to 320 MiB less than the host has, unless you set MemoryMax,
          max_memory, max_memory_inflight, max_value, script_memory, shard_cache, log_cache or feed_history.
        type: dict
        default: {}
      invoke_kv_first_project:
        description:
          - Project to create in a new cluster. site.yml saves its token in
            invoke_kv_secrets_dir as PROJECT.token. Empty means none.
        type: str
        default: app
      invoke_kv_secrets_dir:
        description: Directory on the controller for generated secrets.
        type: path
      invoke_kv_admin_secret:
        description: Secret of the user admin. Generated when it is not given.
        type: str
        no_log: true
      invoke_kv_service_secret:
        description: Secret of the user service. Generated when it is not given.
        type: str
        no_log: true
      invoke_kv_admin_next_secret:
        description: A second secret of the user admin, which the nodes accept during a rotation.
        type: str
        no_log: true
      invoke_kv_service_next_secret:
        description: A second secret of the user service, which the nodes accept during a rotation.
        type: str
        no_log: true
      invoke_kv_pki_dir:
        description:
          - Directory on the controller with ca.pem and, for each node, node-ID.pem and node-ID.key.
          - Missing certificates are issued with ca.key. A new CA is created if there is no ca.pem.
        type: path
      invoke_kv_make_certs:
        description: Path of the script that issues certificates.
        type: path
      invoke_kv_certificate_days:
        description: Validity of new node and client certificates, in days. A new CA lasts at least ten years.
        type: int
        default: 825
      invoke_kv_certificate_renew_days:
        description: Certificates that expire within this many days are renewed if the CA key is available.
        type: int
        default: 30
      invoke_kv_certificate_names:
        description: Additional subject alternative names (host names and addresses) for this host's certificate.
        type: list
        elements: str
        default: []
      invoke_kv_tls_clients:
        description: Whether clients must present a certificate.
        type: str
        choices: ["off", optional, required]
        default: "off"
      invoke_kv_firewall:
        description: Manage nftables rules for the ports of the node.
        type: bool
        default: false
      invoke_kv_client_sources:
        description:
          - Addresses, networks and names of hosts whose clients may connect, besides the nodes. Empty means all.
          - Names are resolved each time that site.yml writes the rules.
        type: list
        elements: str
        default: []
      invoke_kv_http_sources:
        description: Addresses, networks and names of hosts that may read metrics and health, besides the nodes.
        type: list
        elements: str
        default: []
      invoke_kv_backup_dir:
        description: Directory on the host in which backup.yml creates backups.
        type: path
        default: /var/backups/invoke-kv
      invoke_kv_backup_keep:
        description: Number of backups to retain.
        type: int
        default: 7
      invoke_kv_backup_fetch_dir:
        description: Folder of the controller to which a new backup is copied. Empty disables copying.
        type: str
        default: ""
      invoke_kv_backup_target:
        description:
          - Target for scheduled backups and the log archive, which restore.yml uses for point-in-time
            recovery. A directory that all hosts share, or s3://BUCKET/PREFIX?endpoint=https://HOST&region=REGION.
          - A directory must exist. If it is empty and belongs to root, the role gives it to the user invoke-kv.
          - Empty disables scheduled backups.
        type: str
        default: ""
      invoke_kv_uid:
        description:
          - Numeric ID of the user invoke-kv. A backup directory that hosts share needs the same ID on all of them.
          - Set it before the first run on a host, because an existing user is not renumbered. With 0, each host chooses a free ID.
        type: int
        default: 0
      invoke_kv_backup_key:
        description: >-
          Encryption key of at least 32 characters (openssl rand -hex 32). Backups cannot be restored without it.
          Empty means that they are not encrypted.
        type: str
        no_log: true
        default: ""
      invoke_kv_backup_access_key:
        description: Access key of the S3 store.
        type: str
        default: ""
      invoke_kv_backup_secret_key:
        description: Secret of the access key.
        type: str
        no_log: true
        default: ""
      invoke_kv_backup_at:
        description: Local time on the hosts at which the daily backup becomes due, such as 22:30.
        type: str
        default: "03:00"
      invoke_kv_backup_keep_daily:
        description: Number of daily backups to retain.
        type: int
        default: 7
      invoke_kv_backup_keep_weekly:
        description: Number of weekly backups to retain.
        type: int
        default: 4
      invoke_kv_backup_keep_monthly:
        description: Number of monthly backups to retain.
        type: int
        default: 12
      invoke_kv_backup_keep_archive_days:
        description: Point-in-time recovery window in days. 0 means back to the oldest backup.
        type: int
        default: 0
      invoke_kv_backup_rate:
        description: Bytes per second that backups may transfer. Empty means 32MiB.
        type: str
        default: ""
      invoke_kv_backup_read_only:
        description: Makes the target only a source of restores, as a restore drill needs. Nothing is backed up or archived.
        type: bool
        default: false
      invoke_kv_backup_scratch:
        description:
          - Directory on each host with space for twice the data, where backups are created and verified. It is created if it
            does not exist.
          - Empty means /var/cache/invoke-kv-backup.
        type: str
        default: ""
      invoke_kv_level_after:
        description:
          - Delay from the last node's upgrade until the upgrade finalizes automatically, such as 12h or 7d, or
            never. Until then you can roll back. invoke-kv cluster level LEVEL finalizes immediately.
          - Empty keeps the current setting, which defaults to 24 hours.
        type: str
        default: ""
      invoke_kv_wait_s:
        description: Seconds to wait for a cluster to become healthy.
        type: int
        default: 180
      invoke_kv_drain_s:
        description: With invoke_kv_replicas, seconds to wait for a node to drain before it is removed.
        type: int
        default: 21600
      invoke_kv_metrics_auth:
        description:
          - Whether remote clients need TLS for health checks, and also a credential for metrics. The secret of the user
            prometheus is saved in invoke_kv_secrets_dir as prometheus.secret.
        type: bool
        default: false
      invoke_kv_prometheus_targets_file:
        description:
          - File on the controller to which the targets for Prometheus (file_sd) are written, as JSON when its name ends in
            .json, else as YAML. Empty means none.
        type: str
        default: ""

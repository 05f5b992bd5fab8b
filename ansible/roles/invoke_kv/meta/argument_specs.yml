argument_specs:
  main:
    short_description: A node of an invoke-kv cluster
    description:
      - Installs the packages, certificates, secrets and configuration of one node, and starts it.
      - Never restarts a node that runs; site.yml does that, one node after the other.
    options:
      invoke_kv_cluster: &cluster
        description: Name of the cluster, of the characters A-Z a-z 0-9 . _ and -. Never changes.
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
        description: Port for the other nodes.
        type: int
        default: 7201
      invoke_kv_http_listen:
        description: Address and port of metrics and health. Anything but a loopback address shows them to whoever reaches it.
        type: str
        default: 127.0.0.1:7301
      invoke_kv_package_files:
        description: Packages on the controller. Empty means that apt knows a repository with invoke-kv, such as invoke_kv_repository.
        type: list
        elements: path
        default: []
      invoke_kv_version:
        description:
          - Version of the package, such as 0.1.20261222001445-1+deb12. upgrade.yml takes it from invoke_kv_package_files,
            from what the hosts have kept in /var/cache/invoke-kv, or from apt.
          - Empty means that of invoke_kv_package_files, else the newest that apt knows.
        type: str
        default: ""
      invoke_kv_repository:
        description: Address of an apt repository with invoke-kv, which is added to each host. Empty means that none is added.
        type: str
        default: ""
      invoke_kv_repository_suite:
        description: Suite of the repository; ./ is one without suites, a folder of packages and their lists.
        type: str
        default: ./
      invoke_kv_repository_components:
        description: Components of the repository, such as main; empty for one without suites.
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
          - Nodes that vote in each shard, 3 to 9, the same for all hosts. With 0 every node has every shard.
          - Required for more than 16 voting nodes. Releases without replica placement accept only 0.
        type: int
        default: 0
      invoke_kv_zone:
        description: The host's failure domain, such as a rack. Each shard's replicas are spread across zones.
        type: str
        default: ""
      invoke_kv_settings:
        description: More keys of invoke-kvd.conf(5).
        type: dict
        default: {}
      invoke_kv_unit_settings:
        description: More lines of the unit's [Service] section, such as MemoryMax.
        type: dict
        default: {}
      invoke_kv_first_project:
        description:
          - Project to create in a new cluster. site.yml shows its token, once, and keeps it in
            invoke_kv_secrets_dir as PROJECT.token. Empty means none.
        type: str
        default: app
      invoke_kv_secrets_dir:
        description: Where the controller keeps secrets that it generated.
        type: path
      invoke_kv_admin_secret:
        description: Secret of the user admin. Generated when it is not given.
        type: str
        no_log: true
      invoke_kv_service_secret:
        description: Secret of the user service. Generated when it is not given.
        type: str
        no_log: true
      invoke_kv_pki_dir:
        description:
          - Where the controller has ca.pem and, for each node, node-ID.pem and node-ID.key.
          - Missing certificates are issued with ca.key. A new CA is created if there is no ca.pem.
        type: path
      invoke_kv_make_certs:
        description: The script that makes certificates.
        type: path
      invoke_kv_certificate_days:
        description: Validity of new certificates, in days.
        type: int
        default: 825
      invoke_kv_certificate_renew_days:
        description: Certificates that expire within this many days are renewed if the CA key is available.
        type: int
        default: 30
      invoke_kv_certificate_names:
        description: More names and addresses for the certificate of this host.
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
        description: Where backups are made on a host.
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
          - Empty disables scheduled backups.
        type: str
        default: ""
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
        description: With invoke_kv_replicas, seconds to wait for the shards of a node that is removed to move to others.
        type: int
        default: 21600
      invoke_kv_prometheus_targets_file:
        description:
          - File on the controller to which the targets for Prometheus (file_sd) are written, as JSON when its name ends in
            .json, else as YAML. Empty means none.
        type: str
        default: ""

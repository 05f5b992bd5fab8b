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
        description: Number of this host's node, different on every host. Never changes, is never used again.
        type: int
        required: true
      invoke_kv_role:
        description:
          - A reader holds copies of all data and answers reads nearby, but never votes, and nobody waits for it.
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
        description: Address of an apt repository with invoke-kv, which each host is told of. Empty means that none is added.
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
        description: Number of shards of the founding, 1 to 1024. Stays as it is when shards split.
        type: int
        default: 8
      invoke_kv_replicas:
        description:
          - Nodes that vote in each shard, 3 to 9, the same for all hosts. With 0 every node has every shard.
          - More than 16 nodes that are no readers need it. Releases from before placement refuse any other than 0.
        type: int
        default: 0
      invoke_kv_zone:
        description: Of a host, what may fail together with it, such as a rack. A shard's replicas are put into several.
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
          - Project that a new cluster is handed over with. site.yml shows its token, once, and keeps it in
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
          - What is missing is made with ca.key, which is made as well when there is no ca.pem.
        type: path
      invoke_kv_make_certs:
        description: The script that makes certificates.
        type: path
      invoke_kv_certificate_days:
        description: How long certificates hold that are made.
        type: int
        default: 825
      invoke_kv_certificate_renew_days:
        description: Certificates that end within so many days are made anew, when the authority's key is there.
        type: int
        default: 30
      invoke_kv_certificate_names:
        description: More names and addresses for the certificate of this host.
        type: list
        elements: str
        default: []
      invoke_kv_tls_clients:
        description: Whether clients must show a certificate.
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
          - The rules hold the addresses that a name has when they are written; site.yml writes them anew.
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
        description: How many backups stay.
        type: int
        default: 7
      invoke_kv_backup_fetch_dir:
        description: Folder of the controller to which a new backup is copied. Empty means that it is not.
        type: str
        default: ""
      invoke_kv_backup_target:
        description:
          - Where the nodes put backups by themselves, and what is written in between, so that restore.yml can bring any
            moment back. A directory that all hosts share, or s3://BUCKET/PREFIX?endpoint=https://HOST&region=REGION.
          - Empty means that they make none.
        type: str
        default: ""
      invoke_kv_backup_key:
        description: >-
          Encrypts these backups; 32 characters or more, such as openssl rand -hex 32 makes. Who loses it loses them.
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
        description: Time of the day, by the hosts' clocks, from which on the backup of the day is made, such as 22:30.
        type: str
        default: "03:00"
      invoke_kv_backup_keep_daily:
        description: How many days keep a backup.
        type: int
        default: 7
      invoke_kv_backup_keep_weekly:
        description: How many weeks keep one.
        type: int
        default: 4
      invoke_kv_backup_keep_monthly:
        description: How many months keep one.
        type: int
        default: 12
      invoke_kv_backup_keep_archive_days:
        description: How many days back any moment can be restored. 0 means back to the oldest backup.
        type: int
        default: 0
      invoke_kv_backup_rate:
        description: What backups take from nodes and target in a second, such as 32MiB, which is what empty means.
        type: str
        default: ""
      invoke_kv_backup_scratch:
        description:
          - Directory on each host with room for twice the data, where backups are made and proved. It is made where there
            is none.
          - Empty means /var/cache/invoke-kv-backup.
        type: str
        default: ""
      invoke_kv_level_after:
        description:
          - How long after the last node's upgrade the cluster uses the new feature level by itself, such as 12h or 7d, or
            never. Until then each node can go back to the release before. invoke-kv cluster level uses it at once.
          - Empty leaves it as it is, a day when nobody said otherwise.
        type: str
        default: ""
      invoke_kv_wait_s:
        description: Seconds to wait for a cluster to be well.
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

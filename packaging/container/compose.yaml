# Three nodes on one machine, with clients on 127.0.0.1:7101 to 7103 and HTTP on 7301 to 7303:
#
#     docker compose --file packaging/container/compose.yaml up --build --wait
#
# Clients need no password, unless you set KV_ADMIN_SECRET, for example to the output of `openssl rand -hex 32`.
# Traffic is not encrypted, and any container on the same network can connect to the peer ports. See docs/containers.md.
x-node: &node
  image: invoke-kv
  pull_policy: never
  read_only: true
  restart: unless-stopped
  stop_grace_period: 60s
  # The server fits its memory settings to this limit, which should be at least 1g.
  mem_limit: ${KV_MEMORY:-2g}
  tmpfs: [/etc/invoke-kv/secrets]
  healthcheck: {test: [CMD, invoke-kv-ready], interval: 5s, timeout: 5s, start_period: 15m}
  environment: &environment
    KV_ADMIN_SECRET: ${KV_ADMIN_SECRET:-}
    INVOKE_KVD_NODE: 1 kv-1:7101 kv-1:7201, 2 kv-2:7101 kv-2:7201, 3 kv-3:7101 kv-3:7201
    # Together, these two settings allow HTTP without TLS.
    INVOKE_KVD_INSECURE_LISTEN: "yes"
    INVOKE_KVD_HTTP_PUBLIC_URL: http://127.0.0.1:7301
    # Settings for the invoke-kv command inside the containers. The entry point saves its login in XDG_CONFIG_HOME.
    INVOKE_KV_SERVER: kv-1:7101,kv-2:7101,kv-3:7101
    XDG_CONFIG_HOME: /etc/invoke-kv/secrets

services:
  kv-1:
    <<: *node
    # Only one service builds the image, because parallel builds of the same tag can fail with "already exists".
    build: {context: ../.., dockerfile: packaging/container/Containerfile}
    environment: {<<: *environment, INVOKE_KVD_NODE_ID: 1}
    ports: ["127.0.0.1:7101:7101", "127.0.0.1:7301:7301"]
    volumes: ["kv-1:/var/lib/invoke-kv", "kv-backups:/var/backups/invoke-kv", /var/tmp]
  kv-2:
    <<: *node
    environment: {<<: *environment, INVOKE_KVD_NODE_ID: 2, INVOKE_KVD_HTTP_PUBLIC_URL: "http://127.0.0.1:7302"}
    ports: ["127.0.0.1:7102:7101", "127.0.0.1:7302:7301"]
    volumes: ["kv-2:/var/lib/invoke-kv", "kv-backups:/var/backups/invoke-kv", /var/tmp]
  kv-3:
    <<: *node
    environment: {<<: *environment, INVOKE_KVD_NODE_ID: 3, INVOKE_KVD_HTTP_PUBLIC_URL: "http://127.0.0.1:7303"}
    ports: ["127.0.0.1:7103:7101", "127.0.0.1:7303:7301"]
    volumes: ["kv-3:/var/lib/invoke-kv", "kv-backups:/var/backups/invoke-kv", /var/tmp]

  # Daily backups and point-in-time recovery. Set COMPOSE_PROFILES=backups to run these two services.
  kv-backup: &kv-backup
    image: invoke-kv
    pull_policy: never
    profiles: [backups]
    command: [invoke-kv-backup-timer]
    # The cluster reports backup failures by host name, so the name must outlast the container.
    hostname: kv-backup
    read_only: true
    restart: unless-stopped
    depends_on:
      kv-1: {condition: service_healthy}
      kv-2: {condition: service_healthy}
      kv-3: {condition: service_healthy}
    environment:
      KV_ADMIN_SECRET: ${KV_ADMIN_SECRET:-}
      INVOKE_KV_SERVER: kv-1:7101,kv-2:7101,kv-3:7101
      XDG_CONFIG_HOME: /etc/invoke-kv/secrets
    volumes: ["kv-backups:/var/backups/invoke-kv", /var/tmp]
    tmpfs: [/etc/invoke-kv/secrets]
  kv-archiver:
    <<: *kv-backup
    command: [invoke-kv, archive, /etc/invoke-kv/backup.conf]
    hostname: kv-archiver

volumes: {kv-1: {}, kv-2: {}, kv-3: {}, kv-backups: {}}

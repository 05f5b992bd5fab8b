# One node for an application's own Compose file: copy the services and the volumes. See docs/containers.md.
# Other services connect to kv:7101 or http://kv:7301.
services:
  kv:
    image: invoke-kv
    read_only: true
    restart: unless-stopped
    stop_grace_period: 60s
    # The server fits its memory settings to this limit, which should be at least 1g.
    mem_limit: ${KV_MEMORY:-2g}
    environment:
      KV_ADMIN_SECRET: ${KV_ADMIN_SECRET:?generate one with openssl rand -hex 32}
      INVOKE_KVD_NODE_ID: 1
      INVOKE_KVD_NODE: 1 kv:7101 127.0.0.1:7201
      INVOKE_KVD_PEER_LISTEN: 127.0.0.1:7201
      INVOKE_KVD_AUTH: required
      INVOKE_KVD_ADMIN_TOKEN_FILE: /etc/invoke-kv/secrets/admin
      # Together, these two settings allow HTTP without TLS.
      INVOKE_KVD_INSECURE_LISTEN: "yes"
      INVOKE_KVD_HTTP_PUBLIC_URL: http://127.0.0.1:7301
      # Settings for `docker compose exec kv invoke-kv`.
      INVOKE_KV_SERVER: kv:7101
      INVOKE_KV_USER: admin
      INVOKE_KV_SECRET_FILE: /etc/invoke-kv/secrets/admin
    ports: ["127.0.0.1:7101:7101", "127.0.0.1:7301:7301"]
    # Backups and restores use /var/tmp as working space.
    volumes: ["kv:/var/lib/invoke-kv", "kv-backups:/var/backups/invoke-kv", /var/tmp]
    tmpfs: [/etc/invoke-kv/secrets]
    healthcheck: {test: [CMD, invoke-kv-ready], interval: 5s, timeout: 5s, start_period: 15m}

  # Daily backups and point-in-time recovery. Set COMPOSE_PROFILES=backups to run these two services.
  kv-backup: &kv-backup
    image: invoke-kv
    profiles: [backups]
    command: [invoke-kv-backup-timer]
    # The cluster reports backup failures by host name, so the name must outlast the container.
    hostname: kv-backup
    read_only: true
    restart: unless-stopped
    depends_on:
      kv: {condition: service_healthy}
    environment:
      KV_ADMIN_SECRET: ${KV_ADMIN_SECRET:-}
      INVOKE_KV_SERVER: kv:7101
      XDG_CONFIG_HOME: /etc/invoke-kv/secrets
    volumes: ["kv-backups:/var/backups/invoke-kv", /var/tmp]
    tmpfs: [/etc/invoke-kv/secrets]
  kv-archiver:
    <<: *kv-backup
    command: [invoke-kv, archive, /etc/invoke-kv/backup.conf]
    hostname: kv-archiver

volumes: {kv: {}, kv-backups: {}}

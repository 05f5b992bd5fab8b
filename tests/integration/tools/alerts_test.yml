# Series that must, and that must not, set off alerts: read by `promtool test rules`.
rule_files:
  - ../../../monitoring/alerts.yml

evaluation_interval: 15s

tests:
  - name: a shard without a leader, beside another cluster whose shard of that number has one
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x20"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop"}'
        values: "1x80"
      - series: 'up{job="kv", instance="b"}'
        values: "1x20"
      - series: 'invokekv_build_info{job="kv", instance="z", cluster="other"}'
        values: "1x80"
      - series: 'up{job="kv", instance="z"}'
        values: "1x20"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="0", role="leader"}'
        values: "0x20"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="0", role="leader"}'
        values: "0x20"
      - series: 'invokekv_raft_role{job="kv", instance="z", shard="0", role="leader"}'
        values: "1x20"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="1", role="leader"}'
        values: "0x20"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="1", role="leader"}'
        values: "1x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: InvokeKvShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop, shard: "0"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Shard 0 of shop has no leader: its projects are unavailable"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."

  - name: one node down, two nodes down, beside a healthy cluster and something else of the same job
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x40"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop"}'
        values: "1x20 stale"
      - series: 'up{job="kv", instance="b"}'
        values: "1x20 0x20"
      - series: 'invokekv_build_info{job="kv", instance="c", cluster="shop"}'
        values: "1 stale"
      - series: 'up{job="kv", instance="c"}'
        values: "1 0x40"
      - series: 'invokekv_build_info{job="kv", instance="x", cluster="other"}'
        values: "1x80"
      - series: 'up{job="kv", instance="x"}'
        values: "1x40"
      - series: 'invokekv_build_info{job="kv", instance="y", cluster="other"}'
        values: "1x80"
      - series: 'up{job="kv", instance="y"}'
        values: "1x40"
      - series: 'invokekv_build_info{job="kv", instance="z", cluster="other"}'
        values: "1x80"
      - series: 'up{job="kv", instance="z"}'
        values: "1x40"
      - series: 'up{job="kv", instance="node-exporter"}'
        values: "0x40"
    alert_rule_test:
      - eval_time: 3m
        alertname: InvokeKvMajorityLost
        exp_alerts: []
      - eval_time: 3m
        alertname: InvokeKvNodeDown
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, instance: c, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-down
              summary: "c is down or unresponsive"
              description: "A three-node cluster tolerates one failed node. A second failure causes quorum loss."
      - eval_time: 8m
        alertname: InvokeKvMajorityLost
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Quorum lost: at least half of the nodes of shop are down"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."

  - name: a replica that differs, and a full disk
    interval: 15s
    input_series:
      - series: 'invokekv_digest_mismatches_total{instance="a"}'
        values: "0x4 1x20"
      - series: 'invokekv_disk_free_bytes{instance="a"}'
        values: "1000x4 99x20"
      - series: 'invokekv_disk_reserve_bytes{instance="a"}'
        values: "100x24"
      - series: 'invokekv_log_has_space{instance="a"}'
        values: "1x24"
    alert_rule_test:
      - eval_time: 30s
        alertname: InvokeKvReplicasDiffer
        exp_alerts: []
      - eval_time: 30s
        alertname: InvokeKvDiskFull
        exp_alerts: []
      - eval_time: 3m
        alertname: InvokeKvReplicasDiffer
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
              summary: "a: a replica's data differs from the shard leader's"
              description: "Do not delete any data directory. See docs/runbook.md, 'replicas differ'."
      - eval_time: 3m
        alertname: InvokeKvDiskFull
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#the-disk-is-nearly-full
              summary: "a refuses writes: its disk is nearly full"

  - name: nodes that are unfit to lead
    interval: 15s
    input_series:
      - series: 'invokekv_disk_stall_seconds{instance="a"}'
        values: "0 4 0 0 5+15x20"
      - series: 'invokekv_unstable_seconds{instance="b"}'
        values: "0x4 18 3 0x30"
    alert_rule_test:
      - eval_time: 15s
        alertname: InvokeKvDiskStalled
        exp_alerts: []
      - eval_time: 2m
        alertname: InvokeKvDiskStalled
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-unfit-to-lead
              summary: "a: the disk has completed no write for 65 s"
      - eval_time: 4m
        alertname: InvokeKvNodeUnstable
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-unfit-to-lead
              summary: "b keeps pausing, losing packets or stalling on its disk"
      - eval_time: 8m
        alertname: InvokeKvNodeUnstable
        exp_alerts: []

  - name: failing and slow requests
    interval: 15s
    input_series:
      - series: 'invokekv_requests_total{instance="a", command="set", result="OK"}'
        values: "0+100x80"
      - series: 'invokekv_requests_unserved_total{instance="a", result="UNCERTAIN"}'
        values: "0+5x80"
      - series: 'invokekv_requests_total{instance="b", command="set", result="OK"}'
        values: "0+100x80"
      - series: 'invokekv_requests_unserved_total{instance="b", result="UNCERTAIN"}'
        values: "0x80"
    alert_rule_test:
      - eval_time: 15m
        alertname: InvokeKvErrors
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "a: the server error rate is above 1%"

  - name: an archive that is behind and has a gap, one that a single node has not heard of, and none
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x80"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="well"}'
        values: "1x80"
      - series: 'up{job="kv", instance="b"}'
        values: "1x80"
      - series: 'invokekv_build_info{job="kv", instance="c", cluster="well"}'
        values: "1x80"
      - series: 'up{job="kv", instance="c"}'
        values: "1x80"
      - series: 'invokekv_archive_age_seconds{job="kv", instance="a"}'
        values: "0+15x80"
      - series: 'invokekv_archive_age_seconds{job="kv", instance="b"}'
        values: "0+15x80"
      - series: 'invokekv_archive_age_seconds{job="kv", instance="c"}'
        values: "2x80"
      - series: 'invokekv_archive_gaps_total{job="kv", instance="a"}'
        values: "0x20 1x60"
      - series: 'invokekv_archive_gaps_total{job="kv", instance="b"}'
        values: "1x80"
    alert_rule_test:
      - eval_time: 4m
        alertname: InvokeKvArchiveBehind
        exp_alerts: []
      - eval_time: 10m
        alertname: InvokeKvArchiveBehind
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups
              summary: "Archive lag: data written to shop in the last 10m 0s is not archived"
      - eval_time: 4m
        alertname: InvokeKvArchiveGap
        exp_alerts: []
      - eval_time: 10m
        alertname: InvokeKvArchiveGap
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups
              summary: "The log archive of shop has a gap: point-in-time recovery cannot reach times within it"

  - name: readers that are down take no majority away, nor make one
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x80"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop"}'
        values: "1x40 stale"
      - series: 'up{job="kv", instance="b"}'
        values: "1x40 0x40"
      - series: 'invokekv_build_info{job="kv", instance="r", cluster="shop"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="r"}'
        values: "1x8 0x72"
      - series: 'invokekv_raft_role{job="kv", instance="r", shard="0", role="reader"}'
        values: "1x8 stale"
      - series: 'invokekv_build_info{job="kv", instance="s", cluster="shop"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="s"}'
        values: "1x8 0x72"
      - series: 'invokekv_raft_role{job="kv", instance="s", shard="0", role="reader"}'
        values: "1x8 stale"
      - series: 'invokekv_build_info{job="kv", instance="t", cluster="shop"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="t"}'
        values: "1x8 0x72"
      - series: 'invokekv_raft_role{job="kv", instance="t", shard="0", role="reader"}'
        values: "1x8 stale"
    alert_rule_test:
      - eval_time: 8m
        alertname: InvokeKvMajorityLost
        exp_alerts: []
      - eval_time: 12m
        alertname: InvokeKvMajorityLost
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Quorum lost: at least half of the nodes of shop are down"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."
  - name: a leader, and half of the nodes, that only Prometheus cannot reach
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x80"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="b"}'
        values: "1x8 0x72"
      - series: 'invokekv_build_info{job="kv", instance="c", cluster="shop", node="3"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="c"}'
        values: "1x8 0x72"
      - series: 'invokekv_peer_connected{job="kv", instance="a", node="2"}'
        values: "1x80"
      - series: 'invokekv_peer_connected{job="kv", instance="a", node="3"}'
        values: "1x40 0x40"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="1", role="leader"}'
        values: "0x80"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="1", role="leader"}'
        values: "1x8 stale"
      - series: 'invokekv_raft_leader{job="kv", instance="a", shard="1"}'
        values: "2x60 0x20"
    alert_rule_test:
      - eval_time: 9m
        alertname: InvokeKvShardWithoutLeader
        exp_alerts: []
      - eval_time: 9m
        alertname: InvokeKvMajorityLost
        exp_alerts: []
      - eval_time: 12m
        alertname: InvokeKvMajorityLost
        exp_alerts: []
      - eval_time: 18m
        alertname: InvokeKvShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop, shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Shard 1 of shop has no leader: its projects are unavailable"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."

  - name: nodes that answer nobody and that others lost, too
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x80"
      - series: 'up{job="kv", instance="a"}'
        values: "1x80"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="b"}'
        values: "1x8 0x72"
      - series: 'invokekv_build_info{job="kv", instance="c", cluster="shop", node="3"}'
        values: "1x8 stale"
      - series: 'up{job="kv", instance="c"}'
        values: "1x8 0x72"
      - series: 'invokekv_peer_connected{job="kv", instance="a", node="2"}'
        values: "1x8 0x72"
      - series: 'invokekv_peer_connected{job="kv", instance="a", node="3"}'
        values: "1x8 0x72"
    alert_rule_test:
      - eval_time: 3m
        alertname: InvokeKvMajorityLost
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Quorum lost: at least half of the nodes of shop are down"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."

  - name: placed, half of the nodes down, then all; one that lacks a shard remembers a leader of it
    interval: 1m
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x5 stale"
      - series: 'up{job="kv", instance="a"}'
        values: "1x5 0x15"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1 stale"
      - series: 'up{job="kv", instance="b"}'
        values: "1 0x20"
      - series: 'invokekv_replicas{job="kv", instance="a"}'
        values: "3x5 stale"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="1", role="leader"}'
        values: "0x5 stale"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="1", role="none"}'
        values: "1x5 stale"
      - series: 'invokekv_raft_leader{job="kv", instance="a", shard="1"}'
        values: "2x5 stale"
    alert_rule_test:
      - eval_time: 4m
        alertname: InvokeKvMajorityLost
      - eval_time: 4m
        alertname: InvokeKvShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop, shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Shard 1 of shop has no leader: its projects are unavailable"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."
      - eval_time: 9m
        alertname: InvokeKvMajorityLost
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Quorum lost: at least half of the nodes of shop are down"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."

  - name: placed, node 2 lacks shard 1, gets shard 2, and is behind with its copy of shard 0
    interval: 1m
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x20"
      - series: 'up{job="kv", instance="a"}'
        values: "1x20"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1x20"
      - series: 'up{job="kv", instance="b"}'
        values: "1x20"
      - series: 'invokekv_replicas{job="kv", instance="b"}'
        values: "3x20"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="0", role="standby"}'
        values: "1x20"
      - series: 'invokekv_raft_follower_lag_entries{job="kv", instance="a", shard="0", node="2"}'
        values: "500000x20"
      - series: 'invokekv_replica_staleness_seconds{job="kv", instance="b", shard="0"}'
        values: "90x20"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="1", role="none"}'
        values: "1x20"
      - series: 'invokekv_raft_follower_lag_entries{job="kv", instance="a", shard="1", node="2"}'
        values: "500000x20"
      - series: 'invokekv_raft_role{job="kv", instance="b", shard="2", role="standby"}'
        values: "1x20"
      - series: 'invokekv_raft_follower_lag_entries{job="kv", instance="a", shard="2", node="2"}'
        values: "500000x20"
      - series: 'invokekv_replica_staleness_seconds{job="kv", instance="b", shard="2"}'
        values: "90x20"
      - series: 'invokekv_cluster_time_offset_seconds{job="kv", instance="a", shard="0"}'
        values: "0x20"
      - series: 'invokekv_cluster_time_offset_seconds{job="kv", instance="b", shard="0"}'
        values: "100x20"
      - series: 'invokekv_cluster_time_offset_seconds{job="kv", instance="a", shard="1"}'
        values: "0x20"
      - series: 'invokekv_cluster_time_offset_seconds{job="kv", instance="b", shard="1"}'
        values: "101x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: InvokeKvFollowerBehind
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, instance: a, shard: "0", node: "2"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
              summary: "Node 2 is 500000 log entries behind the leader of shard 0"
      - eval_time: 15m
        alertname: InvokeKvReplicaStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, instance: b, shard: "0"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
              summary: "b: the replica of shard 0 is 90 s behind its leader"
      - eval_time: 15m
        alertname: InvokeKvWallClocksDiffer
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop, shard: "0"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
              summary: "The wall clocks of shop's nodes differ by 100 s"

  - name: shards that stay short, beside a node that is cut off and a cluster that is not placed
    interval: 1m
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x40"
      - series: 'up{job="kv", instance="a"}'
        values: "1x40"
      - series: 'invokekv_replicas{job="kv", instance="a"}'
        values: "3x40"
      - series: 'invokekv_ready{job="kv", instance="a"}'
        values: "1x40"
      - series: 'invokekv_shards_short{job="kv", instance="a"}'
        values: "2x40"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1x40"
      - series: 'up{job="kv", instance="b"}'
        values: "1x40"
      - series: 'invokekv_replicas{job="kv", instance="b"}'
        values: "3x40"
      - series: 'invokekv_ready{job="kv", instance="b"}'
        values: "0x40"
      - series: 'invokekv_shards_short{job="kv", instance="b"}'
        values: "8x40"
      - series: 'invokekv_build_info{job="kv", instance="z", cluster="other", node="1"}'
        values: "1x40"
      - series: 'up{job="kv", instance="z"}'
        values: "1x40"
      - series: 'invokekv_replicas{job="kv", instance="z"}'
        values: "0x40"
      - series: 'invokekv_ready{job="kv", instance="z"}'
        values: "1x40"
      - series: 'invokekv_shards_short{job="kv", instance="z"}'
        values: "8x40"
    alert_rule_test:
      - eval_time: 20m
        alertname: InvokeKvShardsShort
      - eval_time: 35m
        alertname: InvokeKvShardsShort
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#membership-and-placement
              summary: "2 shards of shop are under-replicated: see `invoke-kv cluster plan`"

  - name: a split that does not end, and one of whose end a node has not heard
    interval: 1m
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x10"
      - series: 'up{job="kv", instance="a"}'
        values: "1x10"
      - series: 'invokekv_split_age_seconds{job="kv", instance="a"}'
        values: "0+60x10"
      - series: 'invokekv_build_info{job="kv", instance="y", cluster="other", node="1"}'
        values: "1x10"
      - series: 'up{job="kv", instance="y"}'
        values: "1x10"
      - series: 'invokekv_split_age_seconds{job="kv", instance="y"}'
        values: "0+60x10"
      - series: 'invokekv_build_info{job="kv", instance="z", cluster="other", node="2"}'
        values: "1x10"
      - series: 'up{job="kv", instance="z"}'
        values: "1x10"
      - series: 'invokekv_split_age_seconds{job="kv", instance="z"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 4m
        alertname: InvokeKvSplitStuck
      - eval_time: 8m
        alertname: InvokeKvSplitStuck
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#membership-and-placement
              summary: "A shard split in shop is stuck: see `invoke-kv cluster status`"

  - name: of many shards, one is named by a node that is cut off, and later has no leader
    interval: 15s
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop", node="1"}'
        values: "1x40"
      - series: 'up{job="kv", instance="a"}'
        values: "1x40"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="shop", node="2"}'
        values: "1x40"
      - series: 'up{job="kv", instance="b"}'
        values: "1x40"
      - series: 'invokekv_raft_role{job="kv", instance="a", shard="700", role="leader"}'
        values: "0x40"
      - series: 'invokekv_shards{job="kv", instance="a", state="leaderless"}'
        values: "1000x40"
      - series: 'invokekv_shards{job="kv", instance="b", state="leaderless"}'
        values: "0x20 1x20"
    alert_rule_test:
      - eval_time: 4m
        alertname: InvokeKvShardWithoutLeader
      - eval_time: 8m
        alertname: InvokeKvShardWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, job: kv, cluster: shop, shard: "700"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
              summary: "Shard 700 of shop has no leader: its projects are unavailable"
              description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."
  - name: corruption alerts only if it lasts or recurs
    interval: 1m
    input_series:
      - series: 'invokekv_replicas_quarantined{instance="a"}'
        values: "1x5 0x4 1x20"
      - series: 'invokekv_recent_corruptions{instance="a"}'
        values: "2x10 3x20"
    alert_rule_test:
      - eval_time: 5m
        alertname: InvokeKvDiskSuspect
        exp_alerts: []
      - eval_time: 20m
        alertname: InvokeKvReplicaCorrupt
        exp_alerts: []
      - eval_time: 20m
        alertname: InvokeKvDiskSuspect
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
              summary: "a: corruption was found 3 times in 24 hours"
              description: "Check the disk and the memory of this node."
      - eval_time: 30m
        alertname: InvokeKvReplicaCorrupt
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
              summary: "a: a corrupt replica has not been rebuilt"
              description: "Do not delete any data directory. See docs/corruption.md."

  - name: a full cache is not near its quota
    interval: 1m
    input_series:
      - series: 'invokekv_project_used_bytes{project="cache"}'
        values: "100x20"
      - series: 'invokekv_project_evictable_bytes{project="cache"}'
        values: "80x20"
      - series: 'invokekv_project_quota_bytes{project="cache"}'
        values: "100x20"
      - series: 'invokekv_project_used_bytes{project="old"}'
        values: "95x20"
      - series: 'invokekv_project_quota_bytes{project="old"}'
        values: "100x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: InvokeKvProjectNearQuota
        exp_alerts:
          - exp_labels: {severity: ticket, project: old}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
              summary: "Project old has used 95% of its quota"

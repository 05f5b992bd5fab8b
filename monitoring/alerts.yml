# Alert rules for invoke-kv. Severity `page` needs immediate attention, and `ticket` can wait for working hours;
# see docs/runbook.md. The rules work with any job and target names, and with several clusters.
groups:
  - name: invokekv-availability
    rules:
      # 1 for a node that is up, 0 for one that is down but was up in the last week; labeled with the cluster.
      - record: invokekv:up
        expr: |
          max by (job, instance, cluster) (present_over_time(invokekv_build_info[7d]))
            * on (job, instance) group_left () max by (job, instance) (up)
      # As above, but also 1 for a node that cannot be scraped while its peers are connected to it.
      - record: invokekv:alive
        expr: |
          invokekv:up == 1
          or max by (job, instance, cluster) (
            max by (job, instance, cluster, node) (present_over_time(invokekv_build_info[7d]))
              * on (job, cluster, node) group_left () max by (job, cluster, node) (
                invokekv_peer_connected * on (job, instance) group_left (cluster) invokekv:up))
          or invokekv:up
      - alert: InvokeKvNodeDown
        expr: invokekv:up == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-down
          summary: "{{ $labels.instance }} is down or unresponsive"
          description: "A three-node cluster tolerates one failed node. A second failure causes quorum loss."
      # With `replicas`: shards that a node does not store or is still receiving, whose metrics must be ignored.
      # Every node has a complete replica of shard 0.
      - record: invokekv:no_copy
        expr: |
          max by (job, instance, shard) (
            invokekv_raft_role{role="none"} == 1
            or invokekv_raft_role{role="standby", shard!="0"} == 1 and on (job, instance) invokekv_replicas > 0)
          * on (job, instance) group_left (cluster, node) max by (job, instance, cluster, node) (invokekv_build_info)
      # Read replicas do not count toward the quorum.
      - record: invokekv:alive_voter
        expr: |
          invokekv:alive unless on (job, instance)
            max by (job, instance) (last_over_time(invokekv_raft_role{role="reader"}[7d])) == 1
      # With `replicas`, each shard has its own quorum, which the next alert covers while any node is up.
      - alert: InvokeKvMajorityLost
        expr: |
          sum by (job, cluster) (invokekv:alive_voter) * 2 <= count by (job, cluster) (invokekv:alive_voter)
          unless max by (job, cluster) (
            invokekv_replicas * on (job, instance) group_left (cluster) invokekv:up) > 0
        for: 15s
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "Quorum lost: at least half of the nodes of {{ $labels.cluster }} are down"
          description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."
      # Followers report a leader that cannot be scraped. With many shards, only a node that has lost a shard's
      # leader reports that shard, and that node may be partitioned.
      - alert: InvokeKvShardWithoutLeader
        expr: |
          max by (job, cluster, shard) (
            invokekv_raft_role{role="leader"} * on (job, instance) group_left (cluster) invokekv:up) == 0
          unless max by (job, cluster, shard) (
            (invokekv_raft_leader unless on (job, instance, shard) invokekv:no_copy)
              * on (job, instance) group_left (cluster) invokekv:up) > 0
          unless on (job, cluster) min by (job, cluster) (
            invokekv_shards{state="leaderless"} * on (job, instance) group_left (cluster) invokekv:up) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "Shard {{ $labels.shard }} of {{ $labels.cluster }} has no leader: its projects are unavailable"
          description: "Start the nodes that are down. If they are permanently lost, run invoke-kv cluster recover."
      - alert: InvokeKvNotReady
        expr: invokekv_ready == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "{{ $labels.instance }} is not ready: see its /readyz for the reason"
      - alert: InvokeKvLeaderUnstable
        expr: |
          max by (job, cluster, shard) (
            increase(invokekv_raft_leader_changes_total[10m])
              * on (job, instance) group_left (cluster) invokekv:up) > 6
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "Shard {{ $labels.shard }} of {{ $labels.cluster }} changes leader frequently"
          description: "Look for slow disks, network failures between nodes, or nodes that restart."
      - alert: InvokeKvPeerDisconnected
        expr: invokekv_peer_connected == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "{{ $labels.instance }} is disconnected from node {{ $labels.node }}"
      - alert: InvokeKvNodeUnstable
        expr: max_over_time(invokekv_unstable_seconds[5m]) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-unfit-to-lead
          summary: "{{ $labels.instance }} keeps pausing, losing packets or stalling on its disk"
      - alert: InvokeKvRestarting
        expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) invokekv:up
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "{{ $labels.instance }} is restarting repeatedly: see its log"
      - alert: InvokeKvLoopHeldUp
        expr: invokekv_snapshot_age_seconds > 5
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: the event loop is stalled"

  - name: invokekv-data
    rules:
      - alert: InvokeKvReplicasDiffer
        expr: invokekv_digest_mismatches_total > 0
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
          summary: "{{ $labels.instance }}: a replica's data differs from the shard leader's"
          description: "Do not delete any data directory. See docs/runbook.md, 'replicas differ'."
      - alert: InvokeKvReplicaCorrupt
        expr: invokekv_replicas_quarantined > 0
        for: 15m
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
          summary: "{{ $labels.instance }}: a corrupt replica has not been rebuilt"
          description: "Do not delete any data directory. See docs/corruption.md."
      - alert: InvokeKvDiskSuspect
        expr: invokekv_recent_corruptions >= 3
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#disks-and-corruption
          summary: "{{ $labels.instance }}: corruption was found {{ $value }} times in 24 hours"
          description: "Check the disk and the memory of this node."
      - alert: InvokeKvReplicaStale
        expr: invokekv_replica_staleness_seconds > 30 unless on (job, instance, shard) invokekv:no_copy
        for: 1m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: the replica of shard {{ $labels.shard }} is {{ $value }} s behind its leader"
      - alert: InvokeKvFollowerBehind
        expr: |
          invokekv_raft_follower_lag_entries > 100000 unless on (job, instance, shard, node) (
            invokekv_raft_follower_lag_entries * on (job, instance) group_left (cluster) invokekv:up
              and on (job, cluster, shard, node) invokekv:no_copy)
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "Node {{ $labels.node }} is {{ $value }} log entries behind the leader of shard {{ $labels.shard }}"
      # Half an hour covers `repair_after` and most repairs. A partitioned node sees all peers as down, and is
      # not ready.
      - alert: InvokeKvShardsShort
        expr: |
          max by (job, cluster) (
            (invokekv_shards_short and invokekv_replicas > 0 and invokekv_ready == 1)
              * on (job, instance) group_left (cluster) invokekv:up) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#membership-and-placement
          summary: "{{ $value }} shards of {{ $labels.cluster }} are under-replicated: see `invoke-kv cluster plan`"
      # A partitioned node does not learn that the split has finished.
      - alert: InvokeKvSplitStuck
        expr: |
          min by (job, cluster) (
            invokekv_split_age_seconds * on (job, instance) group_left (cluster) invokekv:up) > 300
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#membership-and-placement
          summary: "A shard split in {{ $labels.cluster }} is stuck: see `invoke-kv cluster status`"
      - alert: InvokeKvApplyBehind
        expr: invokekv_raft_apply_lag_entries > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: shard {{ $labels.shard }} has a backlog of {{ $value }} committed log entries to apply"
      # Each node reports the last backup status that it received, which may be stale if the node was down.
      # Also fires while the backup target contains a backup that is marked as corrupt.
      - alert: InvokeKvBackupFails
        expr: |
          max by (job, cluster) (
            invokekv_backup_troubles * on (job, instance) group_left (cluster) invokekv:up) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups-are-failing
          summary: "Backups of {{ $labels.cluster }} are failing: see `invoke-kv cluster status`"
      - alert: InvokeKvBackupMissing
        expr: |
          min by (job, cluster) (
            (invokekv_backup_missing and invokekv_backup_age_seconds > 0)
              * on (job, instance) group_left (cluster) invokekv:up) > 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups-are-failing
          summary: "There is no verified backup of {{ $labels.cluster }}, although backups are enabled"
      - alert: InvokeKvBackupTooOld
        expr: |
          min by (job, cluster) (
            (invokekv_backup_age_seconds > 0 unless invokekv_backup_missing == 1)
              * on (job, instance) group_left (cluster) invokekv:up) > 36 * 3600
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups-are-failing
          summary: "The last verified backup of {{ $labels.cluster }} started {{ $value | humanizeDuration }} ago"
      - alert: InvokeKvSnapshotsFail
        expr: increase(invokekv_snapshots_failed_total[30m]) > 3
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: snapshots of shard {{ $labels.shard }} are failing"
      - record: invokekv:time_offset_seconds
        expr: |
          (invokekv_cluster_time_offset_seconds unless on (job, instance, shard) invokekv:no_copy)
            * on (job, instance) group_left (cluster) invokekv:up
      - alert: InvokeKvWallClocksDiffer
        expr: |
          max by (job, cluster, shard) (invokekv:time_offset_seconds)
          - min by (job, cluster, shard) (invokekv:time_offset_seconds) > 60
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "The wall clocks of {{ $labels.cluster }}'s nodes differ by {{ $value }} s"

  - name: invokekv-resources
    rules:
      - alert: InvokeKvDiskFull
        expr: invokekv_disk_free_bytes < invokekv_disk_reserve_bytes or invokekv_log_has_space == 0
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#the-disk-is-nearly-full
          summary: "{{ $labels.instance }} refuses writes: its disk is nearly full"
      - alert: InvokeKvDiskStalled
        expr: invokekv_disk_stall_seconds >= 10
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#a-node-is-unfit-to-lead
          summary: "{{ $labels.instance }}: the disk has completed no write for {{ $value }} s"
      - alert: InvokeKvDiskFilling
        expr: predict_linear(invokekv_disk_free_bytes[6h], 86400) < invokekv_disk_reserve_bytes
        for: 1h
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#the-disk-is-nearly-full
          summary: "{{ $labels.instance }}: the disk will be full within a day"
      - alert: InvokeKvSlowSync
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(invokekv_log_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: p99 fsync latency is {{ $value }} s"
      - alert: InvokeKvConnectionsNearLimit
        expr: invokekv_connections > 0.9 * invokekv_connections_limit
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }} is near max_connections: {{ $value }} client connections"
      - alert: InvokeKvOverload
        expr: invokekv_requests_in_flight_bytes > 0.8 * invokekv_requests_in_flight_limit_bytes
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }} is nearly overloaded and will reject requests with -BUSY"
      - alert: InvokeKvCertificateExpires
        expr: invokekv_certificate_expiry_time_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: a certificate or CA for {{ $labels.use }} expires within two weeks"
      - alert: InvokeKvCaExpires
        expr: invokekv_ca_expiry_time_seconds - time() < 90 * 86400
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: a CA expires within 90 days, and all clients need the new one"
      - alert: InvokeKvFilesNearLimit
        expr: process_open_fds > 0.9 * process_max_fds and on (job, instance) invokekv:up
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }} is near its open file limit: {{ $value }} files open"

  - name: invokekv-requests
    rules:
      - alert: InvokeKvErrors
        expr: |
          sum by (job, instance) (rate(invokekv_requests_unserved_total[5m]))
            / sum by (job, instance) (rate(invokekv_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#availability
          summary: "{{ $labels.instance }}: the server error rate is above 1%"
      - alert: InvokeKvSlowRequests
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(invokekv_request_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: p99 request latency is {{ $value }} s"
      - alert: InvokeKvLoginsThrottled
        expr: sum by (job, instance) (rate(invokekv_logins_total{result="throttled"}[5m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: logins are throttled after repeated failures: see the log"
      - alert: InvokeKvLogLinesLost
        expr: increase(invokekv_stderr_lost_lines_total[15m]) > 0 or min_over_time(invokekv_stderr_queued_bytes[5m]) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $labels.instance }}: standard error is blocked or has lost log lines, which can include audit records"
      - alert: InvokeKvProjectNearQuota
        # A full cache is normal. Earlier releases do not report evictable bytes.
        expr: |
          (invokekv_project_used_bytes - invokekv_project_evictable_bytes or invokekv_project_used_bytes)
            / invokekv_project_quota_bytes > 0.9
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "Project {{ $labels.project }} has used {{ $value | humanizePercentage }} of its quota"
      - alert: InvokeKvProjectsNearQuota
        expr: |
          sum by (job, cluster) (
            invokekv_projects_near_quota * on (job, instance) group_left (cluster) invokekv:up) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#performance-limits-and-security
          summary: "{{ $value }} projects of {{ $labels.cluster }} have used 90% of their quota"

  - name: invokekv-archive
    rules:
      # Aggregate over all nodes, because a single node may have missed the archiver's report.
      - alert: InvokeKvArchiveBehind
        expr: |
          min by (job, cluster) (
            invokekv_archive_age_seconds * on (job, instance) group_left (cluster) invokekv:up) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups
          summary: "Archive lag: data written to {{ $labels.cluster }} in the last {{ $value | humanizeDuration }} is not archived"
      - alert: InvokeKvArchiveGap
        expr: |
          max by (job, cluster) (
            increase(invokekv_archive_gaps_total[1h])
              * on (job, instance) group_left (cluster) invokekv:up) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups
          summary: "The log archive of {{ $labels.cluster }} has a gap: point-in-time recovery cannot reach times within it"

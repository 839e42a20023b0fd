# Each cluster needs its own scrape job. The job may have any name, and other targets too.
groups:
  - name: kvraft
    rules:
      # A target counts as a node from its first kvraft metric on, and stays one for as long as it is down.
      - record: instance:kvraft_node:up
        expr: |
          max by (job, instance) (
            up == 1 and on (job, instance) kvraft_build_info
            or up == 0 and on (job, instance) last_over_time(instance:kvraft_node:up[1d])
          )
      # The range also covers targets that have left service discovery, as the pods of a StatefulSet do.
      - alert: KvraftClusterDown
        expr: |
          group by (job) (last_over_time(instance:kvraft_node:up[1d])) unless on (job) kvraft_build_info
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of cluster {{ $labels.job }} answers. Start a majority of the voters."
      # This covers an outage that began before Prometheus did, or has outlasted that range.
      - alert: KvraftNoMetrics
        expr: absent(kvraft_build_info) unless on () last_over_time(instance:kvraft_node:up[1d])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus scrapes no kvraft node. Check the nodes, exposeMetrics and the scrape configuration."
      # If the job's name says that a target is a node, it need never have answered.
      - alert: KvraftNodeDown
        expr: instance:kvraft_node:up == 0 or max by (job, instance) (up{job=~".*kvraft.*"}) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. Restart it, or run kvraft member replace ID ID=HOST:PORT."
      - alert: KvraftNoLeader
        expr: max by (job, group) (kvraft_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} has no leader and serves nothing. Run kvraft status, which says whether voters are down or the state machine has stopped."
      - alert: KvraftQuorumAtRisk
        expr: |
          max by (job) (kvraft_failures_tolerated) == 0 and max by (job) (kvraft_voters) > 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Cluster {{ $labels.job }} cannot lose another voter. See kvraft member list."
      - alert: KvraftGroupStopped
        expr: kvraft_up == 0
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} has stopped on {{ $labels.instance }}. The node's log says why."
      - alert: KvraftNodeBehind
        expr: kvraft_caught_up == 0 and kvraft_has_leader == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not catch up in group {{ $labels.group }}. Check its disk and network."
      - alert: KvraftPeerUnreachable
        expr: kvraft_peer_connected == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.peer }}. Its /status says why."
      - alert: KvraftFrequentElections
        expr: max by (job, group) (increase(kvraft_leader_changes_total[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} keeps changing its leader, and kvraft_election_reasons_total says why. For timeouts, look for pauses, or raise electionTimeout."
      - alert: KvraftDiskFailing
        expr: kvraft_disk_ok == 0 or kvraft_disk_oldest_wait_seconds > 5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, has failed or hangs."
      - alert: KvraftDamagedFile
        expr: kvraft_damaged_files_found > 0 or kvraft_node_damage_found > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found a damaged file. It replaces the file by itself; check its disk."
      - alert: KvraftRepairWaits
        expr: kvraft_awaits_repair == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged files, and its cluster has not replaced it. Its log says why."
      - alert: KvraftFilesGone
        expr: kvraft_files_gone == 1
        labels: { severity: critical }
        annotations:
          summary: "The files of {{ $labels.instance }} were deleted, moved or replaced. Move them back, or take a backup before you stop it."
      - alert: KvraftSplitByRestore
        expr: kvraft_split_by_restore == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} sees nodes from before a restore beside restored ones. Both sides may have writes, so delete nothing, and run kvraft status."
      - alert: KvraftDiskFull
        expr: kvraft_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room for more data. Delete keys, or free some space."
      - alert: KvraftBadSnapshot
        expr: kvraft_bad_snapshots > 0
        labels: { severity: warning }
        annotations:
          summary: "A snapshot has reached {{ $labels.instance }} with a wrong checksum. Check the memory and the network."
      - alert: KvraftReplicaDiverged
        expr: kvraft_rebuilds > 0
        labels: { severity: warning }
        annotations:
          summary: "The state of {{ $labels.instance }} has differed from the majority's. Run kvraft verify, which says whether it was repaired and what to check."
      - alert: KvraftRepeatedRebuilds
        # The count starts over at a restart, which increase() allows for. It extrapolates, so one rebuild may count a little more.
        expr: increase(kvraft_rebuilds[1d]) > 1.5
        labels: { severity: critical }
        annotations:
          summary: "The state of {{ $labels.instance }} has differed repeatedly within a day. If the group has a custom state machine, look for a bug in it; otherwise replace the machine."
      - alert: KvraftReplicasConflict
        expr: kvraft_replicas_conflict == 1
        labels: { severity: critical }
        annotations:
          summary: "The replicas of group {{ $labels.group }} differ, and no majority agrees. Start all voters, and run kvraft verify."
      - alert: KvraftDiskNearlyFull
        expr: kvraft_disk_free_bytes < 2 * sum without (group) (kvraft_snapshot_bytes) + 256 * 2^20
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} may be too full for the next snapshot. Free some space."
      - alert: KvraftSlowDisk
        expr: histogram_quantile(0.99, rate(kvraft_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "fsync takes over 250 ms on {{ $labels.instance }}. Give the node a disk of its own."
      - alert: KvraftStoreNearlyFull
        expr: max by (job, group) (kvraft_store_nearly_full) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} is over 80 % full. Delete keys, or raise maxStateBytes or maxKeys."
      - alert: KvraftNodeTooSmall
        expr: kvraft_node_too_small == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is too small for group {{ $labels.group }}. Give it more heap or memory, as kvraft status says."
      - alert: KvraftStoreKeepsOldLimit
        expr: max by (job, group) (kvraft_store_keeps_old_limit) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} is too large for a majority of its voters. Give the smaller nodes more memory, or delete keys."
      - alert: KvraftHistoryEvicted
        expr: increase(kvraft_etcd_evicted_revisions_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops revisions that no client has compacted. Compact more often, or set historyRetention."
      - alert: KvraftHeapNearlyFull
        expr: kvraft_memory_heap_bytes / kvraft_memory_heap_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running out of heap. Raise --max-old-space-size."
      - alert: KvraftRequestsFailing
        expr: sum by (job, group) (rate(kvraft_request_errors_total{reason!~"not_leader|denied"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Requests to group {{ $labels.group }} keep failing. See the reasons in kvraft_request_errors_total."
      - alert: KvraftMemberChangeStuck
        expr: max by (job, group) (kvraft_members_changing) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A change of the members of group {{ $labels.group }} does not finish. See kvraft member list."
      - alert: KvraftMixedReleases
        expr: count by (job) (count by (job, release) (kvraft_build_info)) > 1
        for: 60m
        labels: { severity: warning }
        annotations:
          summary: "The nodes run different releases. Finish the upgrade."
      - alert: KvraftShardFrozen
        expr: max by (job, group, shard) (kvraft_shard_is_frozen and on (job, instance, group) kvraft_caught_up == 1) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Shard {{ $labels.shard }} stays frozen in cluster {{ $labels.job }}, so its calls may be waiting. See kvraft shards."
      - alert: KvraftShardMoveBlocked
        expr: max by (job, group) (kvraft_shard_moves_blocked) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A move in the shard map of cluster {{ $labels.job }} makes no progress. See kvraft shards."
      - alert: KvraftEtcdCallsFailing
        expr: |
          sum by (job, instance) (
            rate(kvraft_etcd_calls_total{status=~"unknown|deadline_exceeded|resource_exhausted|internal|unavailable"}[5m])
          ) > 0.05 * sum by (job, instance) (rate(kvraft_etcd_calls_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Over 5 % of the calls to the etcd port of {{ $labels.instance }} fail. See the statuses in kvraft_etcd_calls_total."
      - alert: KvraftEtcdLoginsFailing
        expr: sum by (job, instance) (rate(kvraft_etcd_calls_total{method="Authenticate", status="invalid_argument"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Logins on the etcd port of {{ $labels.instance }} keep failing. The node's log says from where, and why."
      - alert: KvraftCertificateExpiring
        expr: min by (job, instance, setting, subject) (kvraft_certificate_days_left) < 14
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The certificate "{{ $labels.subject }}" in {{ $labels.setting }} of {{ $labels.instance }} has {{ printf "%.0f" $value }} days left. Renew it, or remove it from its bundle.'

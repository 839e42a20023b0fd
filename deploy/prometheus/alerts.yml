# Each cluster needs its own scrape job, whose name contains "kvraft".
groups:
  - name: kvraft
    rules:
      - alert: KvraftNodeDown
        expr: up{job=~".*kvraft.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. Restart it, or run kvraft member replace ID ID=HOST:PORT."
      - alert: KvraftNoLeader
        expr: max by (job, group) (kvraft_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} has no leader and serves nothing. Bring a majority of the voters back."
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
          summary: "Group {{ $labels.group }} keeps changing its leader. Look for pauses, or raise electionTimeout."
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
          summary: "The state of {{ $labels.instance }} has differed from the majority's. It rebuilds by itself; check its memory."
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

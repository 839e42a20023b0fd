# Each test is healthy for ten minutes and faulty afterwards. Run: promtool test rules alerts.test.yml
rule_files: [alerts.yml]

tests:
  - name: KvraftNodeDown
    interval: 1m
    input_series:
      - series: 'up{job="kvraft",instance="a"}'
        values: 1x9 0x90
      - series: 'up{job="other",instance="b"}'
        values: 0x100
    alert_rule_test:
      - { alertname: KvraftNodeDown, eval_time: 11m, exp_alerts: [] }
      - alertname: KvraftNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a }
            exp_annotations:
              summary: "a does not answer. Restart it, or run kvraft member replace ID ID=HOST:PORT."
  - name: KvraftNodeDown, under any job name
    interval: 1m
    input_series:
      - series: 'up{job="pods",instance="a"}'
        values: 1x9 0x90
      - series: 'kvraft_build_info{job="pods",instance="a",release="0.4.0"}'
        values: 1x9 stale
      - series: 'up{job="pods",instance="b"}'
        values: 1x100
      - series: 'kvraft_build_info{job="pods",instance="b",release="0.4.0"}'
        values: 1x100
      - series: 'up{job="pods",instance="web"}'
        values: 1x9 0x90
    alert_rule_test:
      - alertname: KvraftNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: pods, instance: a }
            exp_annotations:
              summary: "a does not answer. Restart it, or run kvraft member replace ID ID=HOST:PORT."
      - { alertname: KvraftClusterDown, eval_time: 30m, exp_alerts: [] }
      - { alertname: KvraftNoMetrics, eval_time: 30m, exp_alerts: [] }
  - name: KvraftClusterDown, beside another program, and for more than a day
    interval: 1m
    input_series:
      - series: 'up{job="pods",instance="a"}'
        values: 1x9 0x1600
      - series: 'kvraft_build_info{job="pods",instance="a",release="0.4.0"}'
        values: 1x9 stale
      - series: 'up{job="pods",instance="web"}'
        values: 1x1600
      - series: 'up{job="other",instance="web"}'
        values: 0x1600
    alert_rule_test:
      - { alertname: KvraftClusterDown, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftClusterDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: pods }
            exp_annotations:
              summary: "No node of cluster pods answers. Start a majority of the voters."
      - alertname: KvraftClusterDown
        eval_time: 26h
        exp_alerts:
          - exp_labels: { severity: critical, job: pods }
            exp_annotations:
              summary: "No node of cluster pods answers. Start a majority of the voters."
      - { alertname: KvraftNoMetrics, eval_time: 26h, exp_alerts: [] }
  - name: KvraftClusterDown, if its targets vanish while another cluster runs
    interval: 1m
    input_series:
      - series: 'up{job="pods",instance="a"}'
        values: 1x9 stale
      - series: 'kvraft_build_info{job="pods",instance="a",release="0.4.0"}'
        values: 1x9 stale
      - series: 'up{job="second",instance="b"}'
        values: 1x100
      - series: 'kvraft_build_info{job="second",instance="b",release="0.4.0"}'
        values: 1x100
    alert_rule_test:
      - { alertname: KvraftClusterDown, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftClusterDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: pods }
            exp_annotations:
              summary: "No node of cluster pods answers. Start a majority of the voters."
      - alertname: KvraftClusterDown
        eval_time: 90m
        exp_alerts:
          - exp_labels: { severity: critical, job: pods }
            exp_annotations:
              summary: "No node of cluster pods answers. Start a majority of the voters."
  - name: KvraftClusterDown ends when a node answers at a new address
    interval: 1m
    input_series:
      - series: 'up{job="pods",instance="a"}'
        values: 1x9 stale
      - series: 'kvraft_build_info{job="pods",instance="a",release="0.4.0"}'
        values: 1x9 stale
      - series: 'up{job="pods",instance="b"}'
        values: _x20 1x80
      - series: 'kvraft_build_info{job="pods",instance="b",release="0.4.0"}'
        values: _x20 1x80
    alert_rule_test:
      - alertname: KvraftClusterDown
        eval_time: 19m
        exp_alerts:
          - exp_labels: { severity: critical, job: pods }
            exp_annotations:
              summary: "No node of cluster pods answers. Start a majority of the voters."
      - { alertname: KvraftClusterDown, eval_time: 21m, exp_alerts: [] }
      - { alertname: KvraftNodeDown, eval_time: 30m, exp_alerts: [] }
  - name: KvraftNoMetrics, if no node was ever seen
    interval: 1m
    input_series:
      - series: 'up{job="pods",instance="a"}'
        values: 0x100
    alert_rule_test:
      - { alertname: KvraftNoMetrics, eval_time: 4m, exp_alerts: [] }
      - alertname: KvraftNoMetrics
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Prometheus scrapes no kvraft node. Check the nodes, exposeMetrics and the scrape configuration."
  - name: KvraftShardFrozen
    interval: 1m
    input_series:
      - series: 'kvraft_shard_is_frozen{job="east",instance="a",group="kv",shard="1"}'
        values: 0x9 1x90
      - series: 'kvraft_shard_is_frozen{job="east",instance="a",group="kv",shard="2"}'
        values: 0x9 1x2 stale
      - series: 'kvraft_caught_up{job="east",instance="a",group="kv"}'
        values: 1x100
      - series: 'kvraft_shard_is_frozen{job="east",instance="b",group="kv",shard="3"}'
        values: 1x100
      - series: 'kvraft_caught_up{job="east",instance="b",group="kv"}'
        values: 0x100
    alert_rule_test:
      - { alertname: KvraftShardFrozen, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftShardFrozen
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: east, group: kv, shard: "1" }
            exp_annotations:
              summary: "Shard 1 stays frozen in cluster east, so its calls may be waiting. See kvraft shards."
  - name: KvraftShardMoveBlocked
    interval: 1m
    input_series:
      - series: 'kvraft_shard_moves_blocked{job="map",instance="a",group="kv"}'
        values: 0x9 2x90
    alert_rule_test:
      - { alertname: KvraftShardMoveBlocked, eval_time: 24m, exp_alerts: [] }
      - alertname: KvraftShardMoveBlocked
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: map, group: kv }
            exp_annotations:
              summary: "A move in the shard map of cluster map makes no progress. See kvraft shards."
  - name: KvraftEtcdCallsFailing
    interval: 1m
    input_series:
      - series: 'kvraft_etcd_calls_total{job="kvraft",instance="a",group="kv",method="Put",status="ok"}'
        values: 0+600x100
      - series: 'kvraft_etcd_calls_total{job="kvraft",instance="a",group="kv",method="LeaseRevoke",status="not_found"}'
        values: 0+600x100
      - series: 'kvraft_etcd_calls_total{job="kvraft",instance="a",group="kv",method="Put",status="unavailable"}'
        values: 0x9 600+600x90
    alert_rule_test:
      - { alertname: KvraftEtcdCallsFailing, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftEtcdCallsFailing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a }
            exp_annotations:
              summary: "Over 5 % of the calls to the etcd port of a fail. See the statuses in kvraft_etcd_calls_total."
  - name: KvraftEtcdLoginsFailing
    interval: 1m
    input_series:
      - series: 'kvraft_etcd_calls_total{job="kvraft",instance="a",group="kv",method="Authenticate",status="ok"}'
        values: 0+600x100
      - series: 'kvraft_etcd_calls_total{job="kvraft",instance="a",group="kv",method="Authenticate",status="invalid_argument"}'
        values: 0x9 60+60x90
    alert_rule_test:
      - { alertname: KvraftEtcdLoginsFailing, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftEtcdLoginsFailing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a }
            exp_annotations:
              summary: "Logins on the etcd port of a keep failing. The node's log says from where, and why."
  - name: KvraftNoLeader
    interval: 1m
    input_series:
      - series: 'kvraft_has_leader{job="kvraft",instance="a",group="kv"}'
        values: 1x9 0x90
      - series: 'kvraft_has_leader{job="kvraft",instance="b",group="kv"}'
        values: 0x100
    alert_rule_test:
      - { alertname: KvraftNoLeader, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, group: kv }
            exp_annotations:
              summary: "Group kv has no leader and serves nothing. Run kvraft status, which says whether voters are down or the state machine has stopped."
  - name: KvraftQuorumAtRisk
    interval: 1m
    input_series:
      - series: 'kvraft_voters{job="kvraft",instance="a",group="kv"}'
        values: 3x100
      - series: 'kvraft_failures_tolerated{job="kvraft",instance="a"}'
        values: 1x9 0x90
      - series: 'kvraft_failures_tolerated{job="kvraft",instance="b"}'
        values: 0x100
      - series: 'kvraft_failures_tolerated{job="single",instance="d"}'
        values: 0x100
      - series: 'kvraft_voters{job="single",instance="d",group="kv"}'
        values: 1x100
    alert_rule_test:
      - { alertname: KvraftQuorumAtRisk, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftQuorumAtRisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft }
            exp_annotations:
              summary: "Cluster kvraft cannot lose another voter. See kvraft member list."
  - name: KvraftGroupStopped
    interval: 1m
    input_series:
      - series: 'kvraft_up{job="kvraft",instance="a",group="kv"}'
        values: 1x9 0x90
    alert_rule_test:
      - { alertname: KvraftGroupStopped, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftGroupStopped
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "Group kv has stopped on a. The node's log says why."
  - name: KvraftNodeBehind
    interval: 1m
    input_series:
      - series: 'kvraft_caught_up{job="kvraft",instance="a",group="kv"}'
        values: 1x9 0x90
      - series: 'kvraft_has_leader{job="kvraft",instance="a",group="kv"}'
        values: 1x100
    alert_rule_test:
      - { alertname: KvraftNodeBehind, eval_time: 24m, exp_alerts: [] }
      - alertname: KvraftNodeBehind
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "a does not catch up in group kv. Check its disk and network."
  - name: KvraftPeerUnreachable
    interval: 1m
    input_series:
      - series: 'kvraft_peer_connected{job="kvraft",instance="a",peer="2"}'
        values: 1x9 0x90
    alert_rule_test:
      - { alertname: KvraftPeerUnreachable, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftPeerUnreachable
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, peer: "2" }
            exp_annotations:
              summary: "a cannot reach node 2. Its /status says why."
  - name: KvraftFrequentElections
    interval: 1m
    input_series:
      - series: 'kvraft_leader_changes_total{job="kvraft",instance="a",group="kv"}'
        values: 0x9 10+10x90
    alert_rule_test:
      - { alertname: KvraftFrequentElections, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftFrequentElections
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, group: kv }
            exp_annotations:
              summary: "Group kv keeps changing its leader, and kvraft_election_reasons_total says why. For timeouts, look for pauses, or raise electionTimeout."
  - name: KvraftDiskFailing
    interval: 1m
    input_series:
      - series: 'kvraft_disk_ok{job="kvraft",instance="a",group="kv"}'
        values: 1x9 0x90
      - series: 'kvraft_disk_oldest_wait_seconds{job="kvraft",instance="a",group="kv"}'
        values: 1x100
    alert_rule_test:
      - { alertname: KvraftDiskFailing, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftDiskFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "The disk of a is full, has failed or hangs."
  - name: KvraftDamagedFile
    interval: 1m
    input_series:
      - series: 'kvraft_damaged_files_found{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftDamagedFile, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftDamagedFile
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "a has found a damaged file. It replaces the file by itself; check its disk."
  - name: KvraftBadSnapshot
    interval: 1m
    input_series:
      - series: 'kvraft_bad_snapshots{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftBadSnapshot, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftBadSnapshot
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "A snapshot has reached a with a wrong checksum. Check the memory and the network."
  - name: KvraftReplicaDiverged
    interval: 1m
    input_series:
      - series: 'kvraft_rebuilds{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftReplicaDiverged, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftReplicaDiverged
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "The state of a has differed from the majority's. Run kvraft verify, which says whether it was repaired and what to check."
  - name: KvraftRepeatedRebuilds
    interval: 1m
    input_series:
      - series: 'kvraft_rebuilds{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x9 0x9 1x60
    alert_rule_test:
      - { alertname: KvraftRepeatedRebuilds, eval_time: 29m, exp_alerts: [] }
      - alertname: KvraftRepeatedRebuilds
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "The state of a has differed repeatedly within a day. If the group has a custom state machine, look for a bug in it; otherwise replace the machine."
  - name: KvraftReplicasConflict
    interval: 1m
    input_series:
      - series: 'kvraft_replicas_conflict{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftReplicasConflict, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftReplicasConflict
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "The replicas of group kv differ, and no majority agrees. Start all voters, and run kvraft verify."
  - name: KvraftRepairWaits
    interval: 1m
    input_series:
      - series: 'kvraft_awaits_repair{job="kvraft",instance="a"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftRepairWaits, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftRepairWaits
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a }
            exp_annotations:
              summary: "a has damaged files, and its cluster has not replaced it. Its log says why."
  - name: KvraftFilesGone
    interval: 1m
    input_series:
      - series: 'kvraft_files_gone{job="kvraft",instance="a"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftFilesGone, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftFilesGone
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a }
            exp_annotations:
              summary: "The files of a were deleted, moved or replaced. Move them back, or take a backup before you stop it."
  - name: KvraftSplitByRestore
    interval: 1m
    input_series:
      - series: 'kvraft_split_by_restore{job="kvraft",instance="a"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftSplitByRestore, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftSplitByRestore
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a }
            exp_annotations:
              summary: "a sees nodes from before a restore beside restored ones. Both sides may have writes, so delete nothing, and run kvraft status."
  - name: KvraftDiskFull
    interval: 1m
    input_series:
      - series: 'kvraft_disk_full{job="kvraft",instance="a"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftDiskFull, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftDiskFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: critical, job: kvraft, instance: a }
            exp_annotations:
              summary: "The disk of a has no room for more data. Delete keys, or free some space."
  - name: KvraftDiskNearlyFull
    interval: 1m
    input_series:
      - series: 'kvraft_disk_free_bytes{job="kvraft",instance="a"}'
        values: 3000000000x9 2000000000x90
      - series: 'kvraft_snapshot_bytes{job="kvraft",instance="a",group="kv"}'
        values: 1000000000x100
      # This node does not know its free space.
      - series: 'kvraft_snapshot_bytes{job="kvraft",instance="b",group="kv"}'
        values: 1000000000x100
    alert_rule_test:
      - { alertname: KvraftDiskNearlyFull, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftDiskNearlyFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a }
            exp_annotations:
              summary: "The disk of a may be too full for the next snapshot. Free some space."
  - name: KvraftSlowDisk
    interval: 1m
    input_series:
      - series: 'kvraft_sync_seconds_bucket{job="kvraft",instance="a",group="kv",le="0.25"}'
        values: 0+10x9 90x90
      - series: 'kvraft_sync_seconds_bucket{job="kvraft",instance="a",group="kv",le="1"}'
        values: 0+10x100
      - series: 'kvraft_sync_seconds_bucket{job="kvraft",instance="a",group="kv",le="+Inf"}'
        values: 0+10x100
    alert_rule_test:
      - { alertname: KvraftSlowDisk, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftSlowDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "fsync takes over 250 ms on a. Give the node a disk of its own."
  - name: KvraftStoreNearlyFull
    interval: 1m
    input_series:
      - series: 'kvraft_store_nearly_full{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftStoreNearlyFull, eval_time: 14m, exp_alerts: [] }
      - alertname: KvraftStoreNearlyFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, group: kv }
            exp_annotations:
              summary: "Group kv is over 80 % full. Delete keys, or raise maxStateBytes or maxKeys."
  - name: KvraftNodeTooSmall
    interval: 1m
    input_series:
      - series: 'kvraft_node_too_small{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftNodeTooSmall, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftNodeTooSmall
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "a is too small for group kv. Give it more heap or memory, as kvraft status says."
  - name: KvraftStoreKeepsOldLimit
    interval: 1m
    input_series:
      - series: 'kvraft_store_keeps_old_limit{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftStoreKeepsOldLimit, eval_time: 10m, exp_alerts: [] }
      - alertname: KvraftStoreKeepsOldLimit
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, group: kv }
            exp_annotations:
              summary: "Group kv is too large for a majority of its voters. Give the smaller nodes more memory, or delete keys."
  - name: KvraftHistoryEvicted
    interval: 1m
    input_series:
      - series: 'kvraft_etcd_evicted_revisions_total{job="kvraft",instance="a",group="kv"}'
        values: 0x9 500x90
    alert_rule_test:
      - { alertname: KvraftHistoryEvicted, eval_time: 9m, exp_alerts: [] }
      - alertname: KvraftHistoryEvicted
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, group: kv }
            exp_annotations:
              summary: "a drops revisions that no client has compacted. Compact more often, or set historyRetention."
      - { alertname: KvraftHistoryEvicted, eval_time: 30m, exp_alerts: [] }
  - name: KvraftHeapNearlyFull
    interval: 1m
    input_series:
      - series: 'kvraft_memory_heap_bytes{job="kvraft",instance="a"}'
        values: 80x9 95x90
      - series: 'kvraft_memory_heap_limit_bytes{job="kvraft",instance="a"}'
        values: 100x100
    alert_rule_test:
      - { alertname: KvraftHeapNearlyFull, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftHeapNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a }
            exp_annotations:
              summary: "a is running out of heap. Raise --max-old-space-size."
  - name: KvraftRequestsFailing
    interval: 1m
    input_series:
      - series: 'kvraft_request_errors_total{job="kvraft",instance="a",group="kv",reason="retry"}'
        values: 0x9 600+600x90
      - series: 'kvraft_request_errors_total{job="kvraft",instance="a",group="kv",reason="not_leader"}'
        values: 0+600x100
    alert_rule_test:
      - { alertname: KvraftRequestsFailing, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftRequestsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, group: kv }
            exp_annotations:
              summary: "Requests to group kv keep failing. See the reasons in kvraft_request_errors_total."
  - name: KvraftMemberChangeStuck
    interval: 1m
    input_series:
      - series: 'kvraft_members_changing{job="kvraft",instance="a",group="kv"}'
        values: 0x9 1x90
    alert_rule_test:
      - { alertname: KvraftMemberChangeStuck, eval_time: 39m, exp_alerts: [] }
      - alertname: KvraftMemberChangeStuck
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, group: kv }
            exp_annotations:
              summary: "A change of the members of group kv does not finish. See kvraft member list."
  - name: KvraftMixedReleases
    interval: 1m
    input_series:
      - series: 'kvraft_build_info{job="kvraft",instance="a",release="1"}'
        values: 1x100
      - series: 'kvraft_build_info{job="kvraft",instance="b",release="2"}'
        values: _x10 1x90
    alert_rule_test:
      - { alertname: KvraftMixedReleases, eval_time: 69m, exp_alerts: [] }
      - alertname: KvraftMixedReleases
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft }
            exp_annotations:
              summary: "The nodes run different releases. Finish the upgrade."
  - name: KvraftCertificateExpiring
    interval: 1m
    input_series:
      - series: 'kvraft_certificate_days_left{job="kvraft",instance="a",setting="tls.cert",subject="CN=1",fingerprint="0A"}'
        values: 14x9 13x20 stale
      - series: 'kvraft_certificate_days_left{job="kvraft",instance="a",setting="tls.cert",subject="CN=1",fingerprint="0B"}'
        values: _x31 90x60
      - series: 'kvraft_certificate_days_left{job="kvraft",instance="a",setting="tls.ca",subject="CN=ca",fingerprint="0C"}'
        values: 3000x100
    alert_rule_test:
      - { alertname: KvraftCertificateExpiring, eval_time: 19m, exp_alerts: [] }
      - alertname: KvraftCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kvraft, instance: a, setting: tls.cert, subject: CN=1 }
            exp_annotations:
              summary: 'The certificate "CN=1" in tls.cert of a has 13 days left. Renew it, or remove it from its bundle.'
      - { alertname: KvraftCertificateExpiring, eval_time: 32m, exp_alerts: [] }

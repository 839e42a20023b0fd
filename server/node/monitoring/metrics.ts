// Defines a node's Prometheus metrics, which /metrics serves. At each scrape, the gauges are read from one
// `NodeStatus`, by the tables below. The groups update the counters and histograms as events happen.

import { getHeapStatistics } from "node:v8";

import { ELECTION_REASONS, type ElectionReason } from "../../../consensus/index.js";
import type { Services } from "../../../labrpc/internal.js";
import type { ShardState } from "../../../shards/internal.js";
import { RELEASE } from "../../config/release.js";
import { isLoneFounder } from "../../health/lone-founders.js";
import { ERROR_REASONS, reportingErrors } from "../../protocol/request-errors.js";
import { fullness, NEARLY_FULL, notReady, type Sample } from "../../protocol/status.js";
import { isTooSmall } from "../../protocol/store-status.js";
import type { EtcdStatus, GroupStatus, NodeStatus, PeerStatus, ShardingStatus } from "../../protocol/status.js";
import type { NodeCredentials } from "../users/node-credentials.js";
import { EtcdMetrics } from "./etcd-metrics.js";
import { healthOf } from "../../health/health.js";
import type { GroupObserver } from "../group/observer.js";
import { slowMsOf } from "../../health/slowness-text.js";
import { clearSamples, Counter, Gauge, Histogram, Registry, type LabelValues } from "./prom-client.js";

/** Histogram buckets from 0.1 ms, one fsync on a fast disk, up to latencies that only occur in an outage. */
const SECONDS = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5];
/** Histogram buckets for applying a command, which takes microseconds. */
const SHORT_SECONDS = [0.000001, 0.000005, 0.00001, 0.00005, 0.0001, 0.001, 0.01, 0.1, 1];

/** Gauges by metric name, each with its help text and a function that reads it from a status. */
type Gauges<S> = Readonly<
  Record<string, readonly [help: string, read: (status: S, node: NodeStatus) => number | null]>
>;

/** One series of a gauge. A value of null leaves the series out of the scrape. */
type GaugeSample = [labels: LabelValues<string>, value: number | null];

function idsOf({ members }: GroupStatus, role: "voter" | "learner"): number[] {
  return members.members.filter(({ isVoter }) => isVoter === (role === "voter")).map(({ id }) => id);
}

/** Returns null for a group that is not part of a sharded store. */
function countShards({ sharding }: GroupStatus, ...wanted: ShardState[]): number | null {
  return sharding?.shards.filter(({ state }) => wanted.includes(state)).length ?? null;
}

const GROUP_GAUGES: Gauges<GroupStatus> = {
  kvraft_up: ["1 while the group is running, 0 after it has stopped", (group) => (group.failure === null ? 1 : 0)],
  kvraft_is_leader: ["1 on the leader", (group) => (group.role === "leader" ? 1 : 0)],
  kvraft_has_leader: ["1 while the node knows a leader", (group) => (group.leader === null ? 0 : 1)],
  kvraft_caught_up: [
    "1 while the node has applied what the leader had committed recently",
    (group) => (group.isCaughtUp ? 1 : 0),
  ],
  kvraft_voters: ["voting members of the group", (group) => idsOf(group, "voter").length],
  kvraft_learners: ["members of the group that do not vote", (group) => idsOf(group, "learner").length],
  kvraft_is_voter: ["1 on a voting member", (group, node) => (idsOf(group, "voter").includes(node.id) ? 1 : 0)],
  kvraft_members_changing: [
    "1 until the group has reached the desired members",
    (group) => (group.isChangingMembers ? 1 : 0),
  ],
  // The status calls the state machine's version `rules`.
  kvraft_state_machine_version: ["active version of the group's state machine", (group) => group.rules],
  kvraft_term: ["current term, or ballot in Paxos", (group) => group.term],
  kvraft_commit_index: ["index of the last committed entry", (group) => group.commitIndex],
  kvraft_applied_index: ["index of the last applied entry", (group) => group.appliedIndex],
  kvraft_last_index: ["index of the last entry of the log", (group) => group.lastIndex],
  kvraft_log_bytes: ["size of the log, excluding the snapshot", (group) => group.logBytes],
  kvraft_snapshot_index: ["index of the last entry in the snapshot", (group) => group.snapshotIndex],
  kvraft_snapshot_bytes: ["size of the snapshot", (group) => group.snapshotBytes],
  kvraft_disk_waiting_writes: ["writes that are not durable yet", (group) => group.disk?.waitingWrites ?? null],
  kvraft_disk_oldest_wait_seconds: [
    "age of the oldest write that is not durable yet",
    (group) => group.disk && group.disk.oldestWaitMs / 1000,
  ],
  kvraft_disk_ok: ["1 while the disk accepts writes", (group) => group.disk && (group.disk.health === "ok" ? 1 : 0)],
  kvraft_damaged_files: ["damaged files that the node has yet to replace", (group) => group.disk?.damagedFiles ?? null],
  kvraft_damaged_files_found: [
    "damaged files found since the node started",
    (group) => group.disk?.damagedFilesFound ?? null,
  ],
  kvraft_bad_snapshots: [
    "snapshots that have arrived with a wrong checksum since the node started",
    (group) => group.badSnapshots,
  ],
  // In a comparison, all replicas hash their state at one log index, and exchange the checksums.
  kvraft_compared_index: [
    "index of the latest comparison, once a majority has confirmed this replica's state there",
    ({ comparison }) => (comparison?.verdict === "agrees" ? comparison.index : null),
  ],
  kvraft_replicas_conflict: [
    "1 while the replicas differ, and no majority says which are right",
    (group) => (group.comparison?.verdict === "conflict" ? 1 : 0),
  ],
  kvraft_rebuilding: ["1 while a replica that has diverged is being rebuilt", (group) => (group.isRebuilding ? 1 : 0)],
  kvraft_rebuilds: ["times that the replica has diverged since the node started", (group) => group.rebuilds],
  kvraft_keys: ["keys in the store", (group) => group.store?.keys ?? null],
  kvraft_store_bytes: ["size of the keys and values, plus an overhead per key", (group) => group.store?.bytes ?? null],
  kvraft_history_bytes: ["size of the change history", (group) => group.store?.historyBytes ?? null],
  kvraft_store_fullness: [
    "used fraction of the store's byte or key limit, whichever is higher",
    (group) => group.store && fullness(group.store),
  ],
  kvraft_store_nearly_full: [
    "1 while the store is at least 80 % full; writes fail when it is full",
    (group) => group.store && (fullness(group.store) >= NEARLY_FULL ? 1 : 0),
  ],
  kvraft_store_memory_fullness: [
    "size of the store as a fraction of what this node's own memory holds safely",
    (group) => group.store?.ownMemory?.fullness ?? null,
  ],
  kvraft_node_too_small: [
    "1 while the store nearly fills this node's memory, and its limits do not protect the node",
    (group) => group.store && (isTooSmall(group.store) ? 1 : 0),
  ],
  // A store may grow to what a majority of the nodes can hold. The "old limit" is what the
  // leader can hold.
  kvraft_store_keeps_old_limit: [
    "1 while only the leader's memory limits the store, because it was too large for a majority at its upgrade",
    (group) => group.store && (group.store.keepsOldLimit ? 1 : 0),
  ],
  kvraft_expiry_lag_seconds: [
    "how long the earliest lease or TTL that has not expired yet is overdue; 0 on a follower",
    (group) => group.store && group.store.expiryLagMs / 1000,
  ],
  kvraft_watches: [
    "watches and lock waiters of kvraft's own clients, which maxWatches limits",
    (group) => group.store?.watches ?? null,
  ],
  kvraft_sessions: ["client sessions", (group) => group.store?.sessions ?? null],
  kvraft_has_shard_map: ["1 in the group with the shard map", ({ sharding }) => (sharding ? +sharding.hasMap : null)],
  kvraft_shard_moves_blocked: [
    "moves that make no progress, in the group with the shard map",
    ({ sharding }) => sharding?.blockedMoves ?? null,
  ],
  kvraft_shards: ["shards that the group serves", (group) => countShards(group, "serving")],
  kvraft_shards_arriving: [
    "shards that the group is receiving",
    (group) => countShards(group, "arriving", "installed"),
  ],
  kvraft_shards_frozen: ["shards that are frozen and not deleted yet", (group) => countShards(group, "frozen")],
};

/** A group has samples of these gauges only for the shards that it serves, so that a sum counts each shard once. */
const SHARD_GAUGES: Gauges<ShardingStatus["shards"][number]> = {
  kvraft_shard_keys: ["keys in the shard", (shard) => shard.keys],
  kvraft_shard_bytes: ["size of the shard's keys and values", (shard) => shard.bytes],
  kvraft_shard_revision: ["revision of the shard, which rises with each write", (shard) => shard.revision],
};

const PEER_GAUGES: Gauges<PeerStatus> = {
  kvraft_peer_connected: ["1 while the peer is connected", (peer) => (peer.connection === "ready" ? 1 : 0)],
  kvraft_slow_link_seconds: [
    "round trip to the peer while that stays slow, or 0",
    (peer, node) => slowMsOf(node, peer.id) / 1000,
  ],
  kvraft_peer_queue_bytes: ["bytes queued for sending to the peer", (peer) => peer.queuedBytes],
};

const NODE_GAUGES: Gauges<NodeStatus> = {
  kvraft_cluster_version: ["active cluster version on the node", (node) => node.clusterVersion],
  kvraft_ready: ["1 while /readyz answers 200", (node) => (notReady(node).length === 0 ? 1 : 0)],
  kvraft_lone_founder: [
    "1 if the node has peers, but would begin a new cluster on an empty disk",
    (node) => (isLoneFounder(node) ? 1 : 0),
  ],
  kvraft_disk_free_bytes: ["free space for the data directory", (node) => node.freeDiskBytes],
  kvraft_disk_reserve_bytes: ["part of the free space that the node holds in reserve", (node) => node.reserveBytes],
  kvraft_disk_full: ["1 while the disk has no room for more data", (node) => (node.diskSpace === "full" ? 1 : 0)],
  kvraft_slow_disk_seconds: ["time of a sync while the disk stays slow, or 0", (node) => slowMsOf(node) / 1000],
  kvraft_files_gone: ["1 while the node's files are deleted, moved or replaced", (node) => (node.filesGone ? 1 : 0)],
  kvraft_split_by_restore: [
    "1 while nodes from before a restore run beside restored ones",
    (node) => (node.split ? 1 : 0),
  ],
  kvraft_awaits_repair: ["1 while a node with damaged files waits to be replaced", (node) => (node.isDamaged ? 1 : 0)],
  kvraft_node_damage_found: ["damage found at the start, or later in node.json", (node) => node.damageFound],
  kvraft_uptime_seconds: ["time since the node started", (node) => node.uptimeMs / 1000],
  kvraft_memory_resident_bytes: ["resident memory of the process", () => process.memoryUsage.rss()],
  kvraft_memory_heap_bytes: ["used JavaScript heap of the process", () => getHeapStatistics().used_heap_size],
  kvraft_memory_heap_limit_bytes: [
    "heap size at which the process runs out of memory",
    () => getHeapStatistics().heap_size_limit,
  ],
  kvraft_client_connections: ["open client connections", (node) => node.clients],
  kvraft_queue_bytes: [
    "bytes buffered by all connections: requests, partial frames and send queues",
    (node) => node.queuedBytes,
  ],
};

/** A node without `etcdPort` has no samples of these gauges. */
const ETCD_GAUGES: Gauges<EtcdStatus> = {
  kvraft_etcd_connections: ["open connections to etcd's API", (etcd) => etcd.connections],
  kvraft_etcd_watches: ["open watches of etcd's API", (etcd) => etcd.watches],
};

/** The Prometheus metrics of one node. Each node has its own registry, so that two nodes in one process do not mix. */
export class NodeMetrics {
  readonly #registry = new Registry();
  readonly #elections = this.#counter("kvraft_elections_total", "elections started by the node");
  readonly #electionReasons = this.#counter(
    "kvraft_election_reasons_total",
    "elections started, by reason: timeout, leader_crashed, transfer, or membership in Paxos",
    "reason",
  );
  readonly #leaders = this.#counter("kvraft_leader_changes_total", "leader changes seen by the node");
  readonly #snapshots = this.#counter("kvraft_snapshots_total", "snapshots taken or installed", "origin");
  readonly #errors = this.#counter("kvraft_request_errors_total", "client requests that were not served", "reason");
  readonly #etcdCalls = this.#counter(
    "kvraft_etcd_calls_total",
    "finished calls and streams of etcd's API, by method and gRPC status",
    "method",
    "status",
  );
  readonly #evicted = this.#counter(
    "kvraft_etcd_evicted_revisions_total",
    "revisions that the history has lost before they were compacted",
  );
  readonly #sync = this.#histogram("kvraft_sync_seconds", "duration of one fsync");
  readonly #append = this.#histogram("kvraft_append_seconds", "time from a log write until it is durable on this node");
  readonly #commit = this.#histogram("kvraft_commit_seconds", "time from a log write until it is committed");
  readonly #apply = this.#histogram("kvraft_apply_seconds", "time to apply one command", SHORT_SECONDS);
  readonly #request = this.#histogram("kvraft_request_seconds", "latency of client requests", SECONDS, "kind");
  readonly #snapshot = this.#histogram("kvraft_snapshot_seconds", "time to take a snapshot");
  /** The groups that have counters. Clients choose the names in their requests, and must not create series. */
  readonly #groups = new Set<string>();
  readonly #readStatus: () => NodeStatus;
  /** The status that all gauges of the current scrape share. */
  #status: NodeStatus | undefined;
  readonly #readCluster: (() => Promise<readonly Sample[]>) | undefined;
  /** The poll of the peers that is in flight. Scrapes need no authentication, so concurrent ones share it. */
  #polling: Promise<readonly Sample[]> | undefined;
  #failuresTolerated: number | null = null;
  /** The metrics that have etcd's names, for etcd's alert rules. */
  readonly #etcdNamed: EtcdMetrics | undefined;

  /** `readCluster` returns the status of every node. `etcdGroup` also gets metrics under etcd's names. */
  constructor(
    readStatus: () => NodeStatus,
    readCluster?: () => Promise<readonly Sample[]>,
    credentials?: NodeCredentials,
    etcdGroup?: string,
  ) {
    if (etcdGroup !== undefined) this.#etcdNamed = new EtcdMetrics(etcdGroup, this.#registry);
    this.#readStatus = readStatus;
    this.#readCluster = readCluster;

    // Register the gauges. Each gets a function that returns its series at a scrape, as pairs of labels and a value.
    // Those functions run only within `text()`, which sets `#status` first.
    const status = (): NodeStatus => this.#status as NodeStatus;

    // One series for each group.
    for (const [name, [help, read]] of Object.entries(GROUP_GAUGES)) {
      this.#gauge(name, help, ["group"], () =>
        Object.entries(status().groups).map(([group, each]) => [{ group }, read(each, status())]),
      );
    }

    // One series for each shard of each group.
    for (const [name, [help, read]] of Object.entries(SHARD_GAUGES)) {
      this.#gauge(name, help, ["group", "shard"], () =>
        Object.entries(status().groups).flatMap(([group, { sharding }]) => {
          const serving = sharding?.shards.filter(({ state }) => state === "serving") ?? [];
          return serving.map((each): GaugeSample => [{ group, shard: String(each.shard) }, read(each, status())]);
        }),
      );
    }
    this.#gauge("kvraft_shard_is_frozen", "1 while the group's copy of the shard is frozen", ["group", "shard"], () =>
      Object.entries(status().groups).flatMap(([group, { sharding }]) =>
        (sharding?.shards ?? []).map(({ shard, state }): GaugeSample => [
          { group, shard: String(shard) },
          state === "frozen" ? 1 : 0,
        ]),
      ),
    );

    // One series for each peer.
    for (const [name, [help, read]] of Object.entries(PEER_GAUGES)) {
      this.#gauge(name, help, ["peer"], () =>
        status().peers.map((peer) => [{ peer: String(peer.id) }, read(peer, status())]),
      );
    }

    // One series for the node, and one for its etcd port if it has one.
    for (const [name, [help, read]] of Object.entries(NODE_GAUGES)) {
      this.#gauge(name, help, [], () => [[{}, read(status(), status())]]);
    }
    for (const [name, [help, read]] of Object.entries(ETCD_GAUGES)) {
      this.#gauge(name, help, ["group"], () => {
        const { etcd } = status();
        return etcd === undefined ? [] : [[{ group: etcd.group }, read(etcd, status())]];
      });
    }

    // The remaining gauges do not come from the node's status.
    this.#gauge("kvraft_failures_tolerated", "voters that may fail, as far as the node can tell", [], () => [
      [{}, this.#failuresTolerated],
    ]);
    this.#gauge(
      "kvraft_certificate_days_left",
      "days until a certificate or authority that the node uses expires",
      ["setting", "subject", "fingerprint"],
      () => credentials?.expiries().map(({ daysLeft, ...labels }) => [labels, daysLeft]) ?? [],
    );
    this.#gauge("kvraft_build_info", "always 1; the label names the release", ["release"], () => [
      [{ release: RELEASE }, 1],
    ]);
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  /** Answers one scrape, in Prometheus's text format. */
  async text(): Promise<string> {
    // Start a poll of the peers, unless one is in flight. The poll clears the field when it has finished.
    this.#polling ??= this.#readCluster?.().finally(() => (this.#polling = undefined));
    if (this.#polling !== undefined) this.#failuresTolerated = healthOf(await this.#polling).failuresTolerated;

    this.#status = this.#readStatus();
    if (this.#status.etcd !== undefined) this.#copyEtcdPortCounts(this.#status.etcd);
    this.#etcdNamed?.update(this.#status);
    return this.#registry.metrics();
  }

  /** The etcd port counts its calls itself, because a labelled counter is too slow for every call. */
  #copyEtcdPortCounts({ group, calls, evictedRevisions }: EtcdStatus): void {
    this.#evicted.reset();
    this.#evicted.inc({ group }, evictedRevisions);
    this.#etcdCalls.reset();
    for (const [method, counts] of Object.entries(calls)) {
      for (const [status, count] of Object.entries(counts)) this.#etcdCalls.inc({ group, method, status }, count);
    }
  }

  electionStarted(group: string, reason: ElectionReason | undefined): void {
    this.#elections.inc({ group });
    if (reason !== undefined) this.#electionReasons.inc({ group, reason });
  }

  leaderChanged(group: string): void {
    this.#leaders.inc({ group });
    if (group === this.#etcdNamed?.group) this.#etcdNamed.leaderChanges.inc();
  }

  snapshotStored(group: string, isInstalled: boolean): void {
    this.#snapshots.inc({ group, origin: isInstalled ? "leader" : "own" });
  }

  /** Wraps the services for clients, to count the requests that fail. */
  countingErrors(services: Services): Services {
    return reportingErrors(services, (group, reason) => {
      if (this.#groups.has(group)) this.#errors.inc({ group, reason });
    });
  }

  /**
   * Returns the callbacks with which a group records its latencies. It also starts the group's series at zero, because
   * Prometheus misses the first increase of a series that had no sample.
   */
  observerOf(group: string): GroupObserver {
    this.#groups.add(group);
    for (const counter of [this.#elections, this.#leaders]) counter.inc({ group }, 0);
    for (const reason of ELECTION_REASONS) this.#electionReasons.inc({ group, reason }, 0);
    for (const origin of ["own", "leader"]) this.#snapshots.inc({ group, origin }, 0);
    for (const reason of ERROR_REASONS) this.#errors.inc({ group, reason }, 0);

    // Returns a function that records a duration, given in milliseconds, in this group's series of `histogram`.
    const recorderFor = (histogram: Histogram, kind?: string): ((ms: number) => void) => {
      const labels = kind === undefined ? { group } : { group, kind };
      histogram.zero(labels);
      const series = histogram.labels(labels);
      return (ms) => series.observe(ms / 1000);
    };
    const answered = { read: recorderFor(this.#request, "read"), write: recorderFor(this.#request, "write") };
    const synced = recorderFor(this.#sync);
    const etcd = group === this.#etcdNamed?.group ? this.#etcdNamed : undefined;
    return {
      synced: (ms) => {
        synced(ms);
        etcd?.syncSeconds.observe(ms / 1000);
      },
      stored: recorderFor(this.#append),
      committed: recorderFor(this.#commit),
      applied: recorderFor(this.#apply),
      answered: (kind, ms) => answered[kind](ms),
      snapshotTaken: recorderFor(this.#snapshot),
    };
  }

  /** Registers a counter with the label "group" and any further `labels`. */
  #counter(name: string, help: string, ...labels: string[]): Counter {
    return new Counter({ name, help, labelNames: ["group", ...labels], registers: [this.#registry] });
  }

  #histogram(name: string, help: string, buckets = SECONDS, ...labels: string[]): Histogram {
    return new Histogram({ name, help, labelNames: ["group", ...labels], buckets, registers: [this.#registry] });
  }

  /** Registers a gauge. At each scrape, `read` returns the current values with their labels. */
  #gauge(name: string, help: string, labelNames: string[], read: () => GaugeSample[]): void {
    const gauge: Gauge = new Gauge({
      name,
      help,
      labelNames,
      registers: [this.#registry],
      collect: () => {
        // Otherwise a removed peer, or a figure that has become unknown, would keep its last value forever.
        clearSamples(gauge);
        for (const [labels, value] of read()) if (value !== null) gauge.set(labels, value);
      },
    });
  }
}

// Exports Prometheus metrics under etcd's names, for the group that a node serves through etcd's API, so that etcd's
// alert rules work unchanged. That is not promised for etcd's dashboards.

import type { EtcdStatus, GroupStatus, NodeStatus } from "../../protocol/status.js";
import { fullness, type StoreStatus } from "../../protocol/store-status.js";
import { clearSamples, Counter, Gauge, Histogram, type Registry } from "./prom-client.js";

interface Figures {
  readonly node: NodeStatus;
  readonly etcd: EtcdStatus;
  readonly group: GroupStatus;
  readonly store: StoreStatus;
}

/** Returns the size at which the store is full, by its limit of bytes or of keys. */
function quotaOf({ store }: Figures): number {
  return fullness(store) > 0 ? Math.round(store.bytes / fullness(store)) : (store.maxBytes ?? Infinity);
}

function isLearner({ node, group }: Figures): boolean {
  return group.members.members.some(({ id, isVoter }) => id === node.id && !isVoter);
}

const GAUGES: Readonly<Record<string, readonly [help: string, read: (figures: Figures) => number | boolean]>> = {
  etcd_server_has_leader: ["1 while the node knows a leader", ({ group }) => group.leader !== null],
  etcd_server_is_leader: ["1 on the leader", ({ group }) => group.role === "leader"],
  etcd_server_is_learner: ["1 on a member that does not vote", isLearner],
  etcd_server_proposals_committed_total: ["index of the last committed entry", ({ group }) => group.commitIndex],
  etcd_server_proposals_applied_total: ["index of the last applied entry", ({ group }) => group.appliedIndex],
  etcd_server_proposals_pending: [
    "entries that are not committed",
    ({ group }) => Math.max(0, group.lastIndex - group.commitIndex),
  ],
  etcd_server_quota_backend_bytes: ["size at which the store is full", quotaOf],
  // The history is evicted when the keys need its memory, so it must not count toward the quota.
  etcd_mvcc_db_total_size_in_bytes: ["size of the store, without its history", ({ store }) => store.bytes],
  etcd_mvcc_db_total_size_in_use_in_bytes: ["size of the store, without its history", ({ store }) => store.bytes],
  etcd_debugging_mvcc_keys_total: ["keys in the store", ({ store }) => store.keys],
  etcd_debugging_mvcc_current_revision: ["revision of the store", ({ store }) => store.revision],
  etcd_debugging_mvcc_compact_revision: ["revision of the last compaction", ({ etcd }) => etcd.compactRevision],
  etcd_debugging_mvcc_watcher_total: ["open watches", ({ etcd }) => etcd.watches],
  process_resident_memory_bytes: ["resident memory of the process", () => process.memoryUsage.rss()],
};

/** Converts the name of a status, such as "not_found", to gRPC's spelling. */
function grpcCodeOf(status: string): string {
  if (status === "ok") return "OK";
  if (status === "cancelled") return "Canceled";
  return status.replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
}

export class EtcdMetrics {
  readonly group: string;
  readonly leaderChanges: Counter;
  readonly syncSeconds: Histogram;
  readonly #calls: Counter;
  readonly #gauges: readonly (readonly [Gauge, (figures: Figures) => number | boolean])[];

  constructor(group: string, registry: Registry) {
    const registers = [registry];
    this.group = group;
    this.leaderChanges = new Counter({
      name: "etcd_server_leader_changes_seen_total",
      help: "leader changes seen by the node",
      registers,
    });
    this.syncSeconds = new Histogram({
      name: "etcd_disk_wal_fsync_duration_seconds",
      help: "duration of one fsync",
      // These are etcd's buckets, from 1 ms to 8 s.
      buckets: Array.from({ length: 14 }, (_, i) => 2 ** i / 1000),
      registers,
    });
    this.#calls = new Counter({
      name: "grpc_server_handled_total",
      help: "finished calls and streams, over gRPC and JSON",
      labelNames: ["grpc_method", "grpc_code"],
      registers,
    });
    this.#gauges = Object.entries(GAUGES).map(([name, [help, read]]) => [new Gauge({ name, help, registers }), read]);
  }

  /** Copies the figures of a status, before a scrape. The gauges have no samples until the etcd port is open. */
  update(node: NodeStatus): void {
    for (const [gauge] of this.#gauges) clearSamples(gauge);
    const { etcd } = node;
    const group = node.groups[this.group];
    if (etcd === undefined || !group?.store) return;
    for (const [gauge, read] of this.#gauges) gauge.set(Number(read({ node, etcd, group, store: group.store })));
    this.#calls.reset();
    for (const [method, counts] of Object.entries(etcd.calls)) {
      for (const [status, count] of Object.entries(counts)) {
        this.#calls.inc({ grpc_method: method, grpc_code: grpcCodeOf(status) }, count);
      }
    }
  }
}

import { Counter, Gauge, Histogram, Registry, type LabelValues } from "prom-client";

import type { GroupObserver } from "./observer.js";
import { RELEASE } from "./release.js";
import { fullness, NEARLY_FULL, type GroupStatus, type NodeStatus, type PeerStatus } from "./status.js";

/** From a tenth of a millisecond, one sync of a good disk, to what only trouble takes. */
const SECONDS = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5];
/** Applying a command takes microseconds. */
const SHORT_SECONDS = [0.000001, 0.000005, 0.00001, 0.00005, 0.0001, 0.001, 0.01, 0.1, 1];

/** Metrics by name, each read from a status. */
type Figures<S> = Readonly<Record<string, readonly [help: string, figure: (status: S) => number | null]>>;

const GROUP_FIGURES: Figures<GroupStatus> = {
  kvraft_up: ["1 while the group works, 0 after it has stopped", (group) => (group.failure === null ? 1 : 0)],
  kvraft_is_leader: ["1 on the leader", (group) => (group.role === "leader" ? 1 : 0)],
  kvraft_has_leader: ["1 while the node knows a leader", (group) => (group.leader === null ? 0 : 1)],
  kvraft_caught_up: [
    "1 while the node has applied what the leader had committed a moment ago",
    (group) => (group.isCaughtUp ? 1 : 0),
  ],
  kvraft_state_machine_version: [
    "version of the group's state machine that is in force",
    (group) => group.rules ?? null,
  ],
  kvraft_term: ["term; in Paxos the ballot", (group) => group.term],
  kvraft_commit_index: ["index of the last committed entry", (group) => group.commitIndex],
  kvraft_applied_index: ["index of the last applied entry", (group) => group.appliedIndex],
  kvraft_last_index: ["index of the last entry of the log", (group) => group.lastIndex],
  kvraft_log_bytes: ["bytes of the log, without the snapshot", (group) => group.logBytes],
  kvraft_snapshot_index: ["index up to which the snapshot reaches", (group) => group.snapshotIndex],
  kvraft_snapshot_bytes: ["size of the snapshot", (group) => group.snapshotBytes],
  kvraft_disk_waiting_writes: ["writes that are not durable yet", (group) => group.disk?.waitingWrites ?? null],
  kvraft_disk_oldest_wait_seconds: [
    "age of the oldest of them",
    (group) => group.disk && group.disk.oldestWaitMs / 1000,
  ],
  kvraft_disk_ok: ["1 while the disk takes writes", (group) => group.disk && (group.disk.health === "ok" ? 1 : 0)],
  kvraft_keys: ["keys in the store", (group) => group.store?.keys ?? null],
  kvraft_store_bytes: ["keys, values, and some memory for each key", (group) => group.store?.bytes ?? null],
  kvraft_store_fullness: [
    "part of the limit on bytes or keys that is used",
    (group) => group.store && fullness(group.store),
  ],
  kvraft_store_nearly_full: [
    "1 from 80 % of that limit on: soon writes will be refused",
    (group) => group.store && (fullness(group.store) >= NEARLY_FULL ? 1 : 0),
  ],
  kvraft_sessions: ["client sessions", (group) => group.store?.sessions ?? null],
};

const PEER_FIGURES: Figures<PeerStatus> = {
  kvraft_peer_connected: ["1 while there is a connection", (peer) => (peer.connection === "ready" ? 1 : 0)],
  kvraft_peer_queue_bytes: ["bytes waiting to be sent to a node", (peer) => peer.queuedBytes],
};

const NODE_FIGURES: Figures<NodeStatus> = {
  kvraft_cluster_version: ["cluster version that is in force on the node", (node) => node.clusterVersion ?? null],
  kvraft_client_connections: ["connections of clients", (node) => node.clients],
  kvraft_queue_bytes: [
    "bytes that connections keep in memory: requests, unfinished frames, and what waits to be sent",
    (node) => node.queuedBytes,
  ],
};

/** The figures of one node for Prometheus, in a registry of its own: two nodes in one process do not mix. */
export class NodeMetrics {
  readonly #registry = new Registry();
  readonly #elections = this.#counter("kvraft_elections_total", "how often the node stood for election");
  readonly #leaders = this.#counter("kvraft_leader_changes_total", "how often another leader became known");
  readonly #snapshots = this.#counter("kvraft_snapshots_total", "snapshots taken here or received", "origin");
  readonly #sync = this.#histogram("kvraft_sync_seconds", "one sync of a file");
  readonly #append = this.#histogram("kvraft_append_seconds", "from the engine's wish to durable");
  readonly #commit = this.#histogram("kvraft_commit_seconds", "from the engine's wish to store to committed");
  readonly #apply = this.#histogram("kvraft_apply_seconds", "one command in the state machine", SHORT_SECONDS);
  readonly #request = this.#histogram("kvraft_request_seconds", "a client's request until its reply", SECONDS, "kind");
  readonly #snapshot = this.#histogram("kvraft_snapshot_seconds", "the making of a snapshot");

  constructor(status: () => NodeStatus) {
    for (const [name, [help, figure]] of Object.entries(GROUP_FIGURES)) {
      this.#gauge(name, help, ["group"], () =>
        Object.entries(status().groups).map(([group, each]) => [{ group }, figure(each)]),
      );
    }
    for (const [name, [help, figure]] of Object.entries(PEER_FIGURES)) {
      this.#gauge(name, help, ["peer"], () => status().peers.map((peer) => [{ peer: String(peer.id) }, figure(peer)]));
    }
    for (const [name, [help, figure]] of Object.entries(NODE_FIGURES)) {
      this.#gauge(name, help, [], () => [[{}, figure(status())]]);
    }
    this.#gauge("kvraft_build_info", "always 1; the label names the release", ["release"], () => [
      [{ release: RELEASE }, 1],
    ]);
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  text(): Promise<string> {
    return this.#registry.metrics();
  }

  electionStarted(group: string): void {
    this.#elections.inc({ group });
  }

  leaderChanged(group: string): void {
    this.#leaders.inc({ group });
  }

  snapshotStored(group: string, isInstalled: boolean): void {
    this.#snapshots.inc({ group, origin: isInstalled ? "leader" : "own" });
  }

  observerOf(group: string): GroupObserver {
    const into = (histogram: Histogram, ...kind: string[]): ((ms: number) => void) => {
      const own = histogram.labels(group, ...kind);
      return (ms) => own.observe(ms / 1000);
    };
    const answered = { read: into(this.#request, "read"), write: into(this.#request, "write") };
    return {
      synced: into(this.#sync),
      stored: into(this.#append),
      committed: into(this.#commit),
      applied: into(this.#apply),
      answered: (kind, ms) => answered[kind](ms),
      snapshotTaken: into(this.#snapshot),
    };
  }

  /** Every figure of a group has the label "group"; some have others too. */
  #counter(name: string, help: string, ...labels: string[]): Counter {
    return new Counter({ name, help, labelNames: ["group", ...labels], registers: [this.#registry] });
  }

  #histogram(name: string, help: string, buckets = SECONDS, ...labels: string[]): Histogram {
    return new Histogram({ name, help, labelNames: ["group", ...labels], buckets, registers: [this.#registry] });
  }

  /** `read` gives the values that there are now, each with its labels. */
  #gauge(name: string, help: string, labelNames: string[], read: () => [LabelValues<string>, number | null][]): void {
    const gauge: Gauge = new Gauge({
      name,
      help,
      labelNames,
      registers: [this.#registry],
      collect: () => {
        for (const [labels, value] of read()) if (value !== null) gauge.set(labels, value);
      },
    });
  }
}

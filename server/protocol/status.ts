// The status that a node reports about itself and its groups, and the checks behind /readyz and /healthz (`notReady`
// and `notHealthy`). `kvraft status`, the dashboard and the metrics all read it.

import type { DesiredMembers, MemberList } from "../../consensus/index.js";
import type { FollowerStatus, Role } from "../../raft/internal.js";
import type { ShardReport } from "../../shards/internal.js";
import type { StorageStats } from "../../storage/index.js";
import type { EndState } from "../../transport/index.js";
import { USERS_GROUP } from "../config/settings.js";
import type { ComparisonStatus } from "./comparison.js";
import { describeFounding } from "./founding.js";
import type { Sighting } from "./split.js";
import type { StoreStatus } from "./store-status.js";

export { fullness, NEARLY_FULL, type StoreStatus } from "./store-status.js";

/**
 * The client operations that a node has served since it started.
 * @inline
 */
export interface Answered {
  readonly operations: number;
  /**
   * A histogram with buckets up to 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000 ms, and
   * above.
   */
  readonly latencies: readonly number[];
}

/** A key/value group's part in a sharded store, as this node's replica has it. */
export interface ShardingStatus {
  /** The id of the store. It is "" in the group with the map until `init` has finished. */
  readonly store: string;
  /** The name under which the group has joined, or null if it only holds the map. */
  readonly name: string | null;
  readonly hasMap: boolean;
  /** In the group with the map, the number of shards whose move makes no progress. */
  readonly blockedMoves?: number;
  /** The shards that the group serves, receives or has frozen. */
  readonly shards: readonly Pick<ShardReport, "shard" | "epoch" | "state" | "keys" | "bytes" | "revision">[];
}

/** The status of one group on one node. Nodes are identified by their ids. */
export interface GroupStatus {
  readonly kind: "kv" | "custom";
  /** The reason why the group has stopped, or null while it is running. */
  readonly failure: string | null;
  readonly role: Role;
  /** Whether this node is the leader and has committed everything that earlier leaders may have committed. */
  readonly isSettled: boolean;
  /** Whether this node has applied what the leader had recently committed. */
  readonly isCaughtUp: boolean;
  /** Present while transfers to the `preferredLeaders` are paused: the time that is left of the pause. */
  readonly preferencePausedMs?: number;
  /** The cluster version at `appliedIndex`. */
  readonly clusterVersion: number;
  /** The version of the state machine at `appliedIndex`. The API calls such a version "rules". */
  readonly rules: number;
  /** The newest version of a custom state machine that this node can apply. */
  readonly newestRules?: number;
  /**
   * The members that this node knows to be committed. After a restart, they can be outdated until there is a leader. In
   * the list with which a cluster began, the addresses and incarnations (ids of data directories) are "".
   */
  readonly members: MemberList;
  /** The members by which this node counts votes. With Raft, that is the last list in its log, committed or not. */
  readonly membersInEffect: MemberList;
  /** Whether the group has not reached the desired members yet. */
  readonly isChangingMembers?: boolean;
  /** This replica's part in the latest comparison of the replicas' state checksums, or null if there was none. */
  readonly comparison: ComparisonStatus | null;
  /**
   * Whether this replica's state differs from a majority's, so that it serves nothing until it has copied their state.
   */
  readonly isRebuilding: boolean;
  /** The times that the replica has diverged since the node started. */
  readonly rebuilds: number;
  /** The snapshots that have arrived with a wrong checksum since the node started. */
  readonly badSnapshots: number;
  readonly term: number;
  readonly leader: number | null;
  readonly votedFor: number | null;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly durableIndex: number;
  /** The index of the first entry in the log. */
  readonly firstIndex: number;
  /** The index of the last entry in the log. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The size of the retained log in bytes, excluding the snapshot. */
  readonly logBytes: number;
  /**
   * The index of the last entry in the newest snapshot. While `disk.isSavingSnapshot` is true, that snapshot is not
   * durable yet.
   */
  readonly snapshotIndex: number;
  /** The size of the snapshot on disk. */
  readonly snapshotBytes: number;
  /** The replication progress of each follower. It is empty unless this node is the leader. */
  readonly followers: readonly FollowerStatus[];
  /** The storage statistics, or null if the node has no persistence. `recovered` says what the start had to repair. */
  readonly disk: (StorageStats & { readonly dir: string; readonly recovered: string | null }) | null;
  /** The status of the key/value store, or null if the group has a custom state machine. */
  readonly store: StoreStatus | null;
  /**
   * The group's shards. It is absent unless the group is part of a sharded store; then `store` has the sums over the
   * shards.
   */
  readonly sharding?: ShardingStatus;
  /** The client operations since the start, or null if latencies are not measured. */
  readonly answered: { readonly reads: Answered; readonly writes: Answered } | null;
}

/** The state of a node's outbound connection to one peer. */
export interface PeerStatus {
  readonly id: number;
  readonly address: string;
  readonly connection: EndState["status"];
  /** The pings in a row that the peer has not answered. */
  readonly missedPings: number;
  /** The reason why the peer is not connected, or null. */
  readonly error: string | null;
  /** Present if the peer is not connected, and the lookups of its name fail or are slow. */
  readonly dnsProblem?: string;
  /** @internal The peer's own address, if this node cannot connect to `address`, while the peer is connected to it. */
  readonly announced?: string;
  readonly inFlight: number;
  readonly queuedBytes: number;
}

/** The state of a node's port for etcd's API. */
export interface EtcdStatus {
  /** The address that the port listens on. Clients connect to `url`. */
  readonly address: string;
  readonly url: string;
  readonly group: string;
  readonly connections: number;
  readonly watches: number;
  /** The revision of the last compaction, or 0. */
  readonly compactRevision: number;
  /**
   * The number of revisions that the history has evicted although no client had compacted them. It counts from the
   * node's start.
   */
  readonly evictedRevisions: number;
  /** The setting that limits the history, or null if it grows until a client compacts it. */
  readonly historyLimit: "historyRetention" | "maxHistoryBytes" | null;
  /** The number of finished calls and streams since the start, by method and then by the name of the gRPC status. */
  readonly calls: Readonly<Record<string, Readonly<Record<string, number>>>>;
  /** The URLs of the other members that serve the same group, by node id, as this node last learned them. */
  readonly peerUrls: Readonly<Record<number, string>>;
  /** Present if the port admits a caller by its certificate alone. */
  readonly isCertificateEnough?: boolean;
}

/**
 * "freeing" means that the node is short of space and replaces its logs with snapshots, and "full" that this was not
 * enough.
 * @inline
 */
export type DiskSpace = "ok" | "freeing" | "full";

/** The status of a node, as plain data. */
export interface NodeStatus {
  readonly id: number;
  readonly clusterId: string;
  /** The random identity of the cluster. It is null until the node knows it, and without persistence. */
  readonly clusterIdentity: string | null;
  /** The version of the package. */
  readonly release: string;
  /** The cluster version that all groups of this node have reached. */
  readonly clusterVersion: number;
  /**
   * The highest cluster version that this node accepts: the newest of its release, capped by the setting of the same
   * name.
   */
  readonly maxClusterVersion: number;
  /** The address that the node listens on. Peers and clients connect to `advertised`. */
  readonly address: string;
  readonly advertised: string;
  /**
   * Present if the node listens on loopback because its own name resolves to that, while a peer is on another machine.
   */
  readonly loopbackWarning?: string;
  readonly http: string | null;
  /** The port for etcd's API. It is absent unless `etcdPort` is set. */
  readonly etcd?: EtcdStatus;
  /** @internal Present during the moment of the start in which `etcdPort` is set, but not open yet. */
  readonly isOpeningEtcd?: true;
  /**
   * Present while the node has the setting `previousSecret`, during a change of the nodes' secret. It says whether the
   * operator may remove that setting. The previous secret is "needed" until the cluster has stored the keys that derive
   * from it, because existing users rely on them. If the cluster holds a shard map, every shard group must have those
   * keys and the new secret too.
   */
  readonly previousSecret?: "needed" | "removable" | undefined;
  /** Present while the user "default" may read or write every key, although there are named users. */
  readonly isDefaultOpen?: true;
  readonly pid: number;
  readonly uptimeMs: number;
  readonly persistent: boolean;
  /** The free space for the data directory, sampled every two seconds, or null if it is unknown. */
  readonly freeDiskBytes: number | null;
  /** Whether the disk has room for more data. */
  readonly diskSpace: DiskSpace;
  /** The part of `freeDiskBytes` that the node holds in reserve. */
  readonly reserveBytes: number;
  /** The files that repairs have set aside, sampled every two seconds. It is omitted if there are none. */
  readonly keptFiles?: {
    /** The size of all these files. */
    readonly bytes: number;
    /** The size and the number of those that only an operator deletes, because they may be the last copy. */
    readonly operatorBytes: number;
    readonly operatorCount: number;
    /** The paths of the ten largest of those. */
    readonly operatorPaths: readonly string[];
  };
  /** Whether the node has started with damaged files, and waits for its cluster to replace it. */
  readonly isDamaged: boolean;
  /** How often the node has found damage at its start, or later in node.json. */
  readonly damageFound: number;
  readonly engine: string;
  /** How far the node is on its way into or out of the cluster. */
  readonly memberState: MemberStateName;
  /** Whether the node's `nodes` lists only itself, so that it begins a new cluster on an empty disk. */
  readonly foundsAlone: boolean;
  /**
   * Whether the node may vote. It is false until the peers have confirmed that its data directory is new rather than
   * wiped.
   */
  readonly isAdmitted: boolean;
  /** Present while this empty node cannot begin a cluster, because the nodes with these ids have not answered. */
  readonly awaitedFounders?: readonly number[];
  readonly isClosing: boolean;
  readonly groups: Readonly<Record<string, GroupStatus>>;
  /**
   * The internal system group, which holds the users and the desired members. A node
   * without authentication reports it here. A node with a secret or TLS reports it as `groups.users` instead.
   */
  readonly system?: GroupStatus;
  /** The members that the cluster should have, or null if they have never been changed. */
  readonly desired: DesiredMembers | null;
  /** Present while a change of members waits for a shard map. It says which node waits, and what to do. */
  readonly changeWaitsFor?: string;
  /** Whether the node has learned that it is no longer a member. */
  readonly isRemoved: boolean;
  readonly peers: readonly PeerStatus[];
  /** The number of client connections. */
  readonly clients: number;
  /** Set while the file system of the data directory can create no file. */
  readonly isOutOfInodes?: boolean;
  /** Set while the node's files are deleted, moved or replaced. It names the file and the remedy. */
  readonly filesGone?: string;
  /**
   * @internal The nodes of both sides, while the cluster is split by a restore (split.ts). A client adds those that it
   * has seen itself.
   */
  readonly split?: readonly Sighting[];
  /** Present if the disk or a link stays slow. */
  readonly slow?: readonly Slowness[];
  /** The setting `preferredLeaders`, if it is set. */
  readonly preferredLeaders?: readonly number[];
  /** Names each certificate in use that has expired, or soon will. */
  readonly expiryWarnings?: readonly string[];
  /** The client connections of all ports, their limit, and what sets it. */
  readonly connections: { readonly used: number; readonly limit: number; readonly setBy: string };
  /**
   * The bytes buffered by all connections: requests in progress, partial frames, and the send queues to peers and
   * clients.
   */
  readonly queuedBytes: number;
}

/** A disk or a link that stays slow. */
export interface Slowness {
  /** The node at the other end of the link, or null for the disk. */
  readonly peer: number | null;
  /** The time of a sync, or of a round trip. */
  readonly ms: number;
}

/** One node's status, or the reason why it did not reply. */
export type Sample =
  | { readonly id: number; readonly address: string; readonly status: NodeStatus; readonly error: null }
  | { readonly id: number; readonly address: string; readonly status: null; readonly error: string };

/**
 * A node's membership state, as `status()` names it.
 *
 * The nodes with which a cluster begins go from `founding` to `founder`:
 * - `founding`: the node has a new data directory, and asks its peers whether it has lost an earlier one.
 * - `founder`: the peers have confirmed that it has lost nothing, so it may vote.
 *
 * A node that is added later goes from `waiting` through `catching-up` to `member`:
 * - `waiting`: the node waits for an operator to add it.
 * - `catching-up`: it was added, but does not have its intended role in every group yet.
 * - `member`: it has that role in every group.
 *
 * A node that has lost its data, and was started with `replaceLostData`, asks to be accepted again:
 * - `replacing`: its fellow founders confirm it without a change of members if none of them knows an earlier disk.
 * - `rejoining`: it has no fellow founders, and must be added anew.
 *
 * A running node never leaves the other states:
 * - `data-lost`: a peer has refused the node, because it knows the node with another data directory.
 * - `outsider`: a peer has refused the node, because its cluster has no node with this id.
 * - `removed`: the node has served, and the cluster has removed it.
 * - `displaced`: the node has served, but the cluster now knows its id with another data directory.
 */
export type MemberStateName =
  | "founding"
  | "waiting"
  | "replacing"
  | "rejoining"
  | "data-lost"
  | "outsider"
  | "founder"
  | "catching-up"
  | "member"
  | "removed"
  | "displaced";

/**
 * The `error` of a `Sample` if the node answers, but the client does not use it: the node's handshake lacks the cluster
 * identity, the random id that proves which cluster it belongs to.
 */
export const UNPROVEN = "it has not shown yet that it belongs to this client's cluster";

/**
 * The warning of the status and backup commands if files were deleted under running nodes (`filesGone`), and no
 * majority is known to have the data on disk. It comes before any other advice, because a restart could lose the data.
 */
export const LAST_COPY = "memory may be the last copy of the data, because files are gone: keep every node running";

// Look-ups in a status.

/** Whether one of a node's groups holds the shard map of the store with this id. */
export function holdsMapOf({ groups }: NodeStatus, store: string | undefined): boolean {
  return Object.values(groups).some(({ sharding }) => sharding?.hasMap === true && sharding.store === store);
}

/** Returns a node's groups, including the system group where `groups` omits it. */
export function allGroups(status: NodeStatus | null): Readonly<Record<string, GroupStatus>> {
  return { ...status?.groups, ...(status?.system && { [USERS_GROUP]: status.system }) };
}

/** Returns a node's term in `group`, or 0 if it does not run that group. */
export function termIn(status: NodeStatus, group: string): number {
  return allGroups(status)[group]?.term ?? 0;
}

/** Returns the node that leads `group` in the highest term. A leader that is cut off may still claim an older one. */
export function newestLeader(statuses: readonly NodeStatus[], group: string): NodeStatus | undefined {
  const leaders = statuses.filter((status) => allGroups(status)[group]?.role === "leader");
  return leaders.sort((a, b) => termIn(b, group) - termIn(a, group))[0];
}

/** Returns a copy of a status in which `change` has replaced each group, including an unlisted system group. */
export function withGroups(status: NodeStatus, change: (name: string, group: GroupStatus) => GroupStatus): NodeStatus {
  const groups = Object.fromEntries(Object.entries(status.groups).map(([name, group]) => [name, change(name, group)]));
  return { ...status, groups, ...(status.system && { system: change(USERS_GROUP, status.system) }) };
}

// The health checks.

/** The reason that the health checks give for a node with a full disk. */
export const DISK_IS_FULL = "the disk is full";

/** Returns the reasons why a node cannot serve at the moment. The list is empty if it can. */
export function notReady(status: NodeStatus): string[] {
  const reasons: string[] = [];
  if (status.isRemoved) return ["the node was removed from the cluster"];
  if (status.filesGone !== undefined) return [status.filesGone];

  if (status.isClosing) reasons.push("the node is closing");
  if (status.isDamaged) {
    reasons.push("the node has damaged files, and waits for a majority to replace it");
  } else if (status.awaitedFounders !== undefined) {
    reasons.push(describeFounding(status.awaitedFounders));
  } else if (!status.isAdmitted) {
    reasons.push("the node is waiting for its peers to admit it");
  }
  reasons.push(...Object.entries(status.groups).flatMap(([name, group]) => problemOf(name, group) ?? []));

  // A system group that is not in `groups` is hidden from users, so its problem is reported only if there is no other.
  const systemProblem = status.system === undefined ? null : problemOf(USERS_GROUP, status.system);
  if (reasons.length === 0 && systemProblem !== null) return [systemProblem];

  // An idle node may have no free space although none of its writes has failed. It is not ready either, because it may
  // be unable to store its next vote.
  return reasons.length === 0 && status.freeDiskBytes === 0 ? [DISK_IS_FULL] : reasons;
}

function problemOf(
  name: string,
  { failure, leader, role, disk, isCaughtUp, isRebuilding }: GroupStatus,
): string | null {
  if (failure !== null) return `group ${name} has stopped: ${failure}`;
  if (isRebuilding) return `group ${name} has diverged from the majority, and is being rebuilt`;
  if (leader === null) return `group ${name} knows no leader`;
  if (disk?.health === "full") return `group ${name}: the disk is full`;
  if (disk && disk.oldestWaitMs > diskHangTimeoutMs(disk.busyBytes, disk.lastSyncMs)) {
    return `group ${name}: the disk hangs`;
  }
  if (isCaughtUp) return null;
  return `group ${name} has not caught up with ${role === "leader" ? "its own commits" : "its leader"}`;
}

/** The disk counts as hung if it completes no operation within this time, plus an allowance for large writes. */
const HANG_TIMEOUT_MS = 5000;
/** A write can take several syncs: it may wait for an earlier write, and then for a new log segment. */
const MAX_SYNCS_PER_WRITE = 8;
/** The lowest disk throughput that is assumed when the timeout for a hung disk is extended for a large write. */
const MIN_BYTES_PER_MS = 1000;

/** The time that even a slow disk needs at most for a write of this size, given the time of its last sync. */
export function diskHangTimeoutMs(bytes = 0, lastSyncMs = 0): number {
  // A sync that took `HANG_TIMEOUT_MS` or more was a hang itself, so it does not extend the timeout.
  const slowMs = lastSyncMs < HANG_TIMEOUT_MS ? MAX_SYNCS_PER_WRITE * lastSyncMs : 0;
  return Math.max(HANG_TIMEOUT_MS, slowMs) + bytes / MIN_BYTES_PER_MS;
}

/** Returns the reasons why a node should be restarted or repaired. The list is empty if it is healthy. */
export function notHealthy(status: NodeStatus): string[] {
  return Object.entries(allGroups(status))
    .filter(([, group]) => group.failure !== null)
    .map(([name, group]) => `group ${name} has stopped: ${group.failure}`);
}

/** Whether a node with these `preferredLeaders` passes its leadership on. */
export function prefersOthers(id: number, preferredLeaders: readonly number[] = []): boolean {
  return preferredLeaders.length > 0 && !preferredLeaders.includes(id);
}

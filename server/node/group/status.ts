// Builds the parts of a `GroupStatus` (../../protocol/status.ts) from a group's log, disk, store and shards.
// `Group.status` combines them.

import { maxBytesOf, type KVServerStatus } from "../../../kvraft/internal.js";
import { Internal } from "../../../runtime/index.js";
import type { ServiceReplica } from "../../../service/internal.js";
import { ShardMemberAt, type NodeShardServer } from "../../../shards/internal.js";
import type { DurableStorage, RecoveryReport } from "../../../storage/index.js";
import type { MemoryCapacity } from "../../config/state-limits.js";
import type { GroupStatus, ShardingStatus, StoreStatus } from "../../protocol/status.js";

/** The fields of a group's status that `Group.status` takes from other sources than its replicated log. */
type OtherField =
  | "kind"
  | "failure"
  | "members"
  | "membersInEffect"
  | "snapshotBytes"
  | "disk"
  | "store"
  | "answered"
  | "comparison"
  | "isRebuilding"
  | "rebuilds"
  | "badSnapshots";

/** Returns the fields of a group's status that come from its replicated log. */
export function replicaStatus(service: ServiceReplica): Omit<GroupStatus, OtherField> {
  const raft = service.raft.status();
  return {
    role: raft.role,
    isSettled: raft.isSettled,
    isCaughtUp: service.isCaughtUp,
    clusterVersion: service.versions.cluster,
    // `rules` is the version of the state machine. The service has 0 until the log sets a version, which shows as 1.
    rules: Math.max(service.versions.rules, 1),
    term: raft.term,
    leader: raft.killed ? null : raft.leader,
    votedFor: raft.votedFor,
    commitIndex: raft.commitIndex,
    appliedIndex: raft.appliedIndex,
    durableIndex: raft.durableIndex,
    firstIndex: raft.lastIncludedIndex + 1,
    lastIndex: raft.lastIndex,
    lastTerm: raft.lastTerm,
    logBytes: service.raft.stateSize(),
    snapshotIndex: raft.lastIncludedIndex,
    followers: raft.followers,
  };
}

/** `isGone` means that the group's files were deleted or moved under the running node. */
export function diskStatus(durable: DurableStorage, dir: string, isGone: boolean): GroupStatus["disk"] {
  return {
    ...durable.stats(),
    ...(isGone && { health: "failed" }),
    dir,
    recovered: describeRecovery(durable.recovery),
  };
}

export function storeStatus(status: KVServerStatus, capacity?: MemoryCapacity): GroupStatus["store"] {
  const { keys, bytes, heapBytes, historyBytes, limits, revision, sessions } = status;
  const orNull = (limit: number): number | null => (limit === Infinity ? null : limit);
  const maxBytes = orNull(maxBytesOf(status));

  const expiryLagMs = Math.round(status.expiryLagMs ?? 0);
  return {
    keys,
    maxKeys: orNull(limits.keys),
    bytes,
    maxBytes,
    heapBytes,
    historyBytes,
    revision,
    sessions,
    watches: status.watchers,
    expiryLagMs,
    ...(capacity && ownMemoryOf(status, capacity)),
    ...originOfLimit(status),
  };
}

/**
 * Returns how full the store makes this node's own memory, as a fraction. That can differ from the fullness under the
 * store's limits, which the leader sets. Two resources can run out, and the fuller one counts: V8's heap, which holds
 * the keys and small values, and the memory of the process, which holds the whole state.
 */
function ownMemoryOf(status: KVServerStatus, capacity: MemoryCapacity): Pick<StoreStatus, "ownMemory"> {
  if (capacity.stateBytes === Infinity) return {};

  // The leader decides how much change history every replica must keep. History beyond what this node has set aside
  // for it takes the room of keys.
  const historyLimit = status.limits.historyBytes ?? 0;
  const mandatoryHistory = Math.min(status.historyBytes, historyLimit);
  const roomForHistory = capacity.historyBytes;
  const excess = Math.max(0, mandatoryHistory - roomForHistory);

  const byHeap = (status.heapBytes + excess) / capacity.heapBytes;
  // `uncountedBytes` is the memory that long text values take beyond their size in `bytes`.
  const byMemory = (status.bytes + (status.uncountedBytes ?? 0) + excess) / capacity.stateBytes;
  return { ownMemory: { fullness: Math.max(byHeap, byMemory), kind: byHeap >= byMemory ? "heap" : "memory" } };
}

/**
 * Returns which node's memory sets the store's size limit. The leader records that with the limits, as their "basis"
 * (../memory/default-limits.ts). The limit normally suits a majority of the voters. With `keepsOldLimit`, it suits
 * only the leader, because the store was already larger when the cluster was upgraded to that rule.
 */
function originOfLimit(status: KVServerStatus): Pick<StoreStatus, "limitedBy" | "keepsOldLimit"> {
  const { [Internal.basis]: basis, heapBytes: heapLimit, stateBytes: stateLimit } = status.limits;
  if (basis === undefined) return {};
  const kept = basis.keepsOldLimit ? { keepsOldLimit: true as const } : {};
  // Only the default limits bound the heap. Without that bound, a setting gives the limit, and no node's memory does.
  if (heapLimit === undefined) return kept;

  // `maxBytesOf` is the size at which the store reaches either limit. It is below `stateLimit` if the heap fills first.
  const isByHeap = maxBytesOf(status) < stateLimit;
  return {
    ...kept,
    limitedBy: isByHeap ? { node: basis.heapNode, kind: "heap" } : { node: basis.memoryNode, kind: "memory" },
  };
}

export function shardingStatus(server: NodeShardServer): ShardingStatus {
  // A group can have two roles in a sharded store: it is enrolled to serve shards, or it holds the shard map.
  const { enrollment, mapOf: mapStoreId } = server.group;
  const enrolledStoreId = enrollment?.member[ShardMemberAt.store];
  // A shard is "gone" once it has moved to another group.
  const held = server.shards().filter(({ state }) => state !== "gone");
  return {
    // The id is "" if the group has neither role, or if its map has no configuration yet.
    store: enrolledStoreId ?? mapStoreId ?? "",
    name: enrollment?.member[ShardMemberAt.name] ?? null,
    hasMap: mapStoreId !== null,
    ...(mapStoreId !== null && { blockedMoves: server.group.blockedMoves }),
    shards: held.map(({ shard, epoch, state, keys, bytes, revision }) => ({
      shard,
      epoch,
      state,
      keys,
      bytes,
      revision,
    })),
  };
}

export function describeRecovery({ cut, lostSnapshot, setAside }: RecoveryReport): string | null {
  const parts: string[] = [];
  if (cut !== null) parts.push(`truncated ${cut.bytes} bytes of an interrupted write from ${cut.file} (${cut.reason})`);
  if (setAside !== undefined) {
    parts.push(
      `renamed ${setAside.join(", ")} to damaged-leftover-*, because the snapshot and the later log hold all data`,
    );
  }
  if (lostSnapshot) parts.push("discarded a partly received snapshot; the leader will send it again");
  return parts.length === 0 ? null : parts.join("; ");
}

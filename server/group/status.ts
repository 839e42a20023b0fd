// Builds the parts of a `GroupStatus` (../protocol/status.ts) from a group's log, disk, store and shards.
// `Group.status` combines them.

import { maxBytesOf, type KVServer, type KVServerStatus } from "../../kvraft/internal.js";
import { Internal } from "../../runtime/index.js";
import { ShardMemberAt, type NodeShardServer } from "../../shards/internal.js";
import type { DurableStorage, RecoveryReport } from "../../storage/index.js";
import type { MemoryCapacity } from "../config/state-limits.js";
import type { GroupStatus, ShardingStatus, StoreStatus } from "../protocol/status.js";

/** Returns the fields of a group's status that come from its replicated log. */
export function replicaStatus(
  service: Pick<KVServer, "raft" | "isCaughtUp" | "versions">,
): Omit<GroupStatus, "kind" | "failure" | "snapshotBytes" | "disk" | "store" | "answered"> {
  const raft = service.raft.status();
  return {
    role: raft.role,
    isSettled: raft.isSettled,
    isCaughtUp: service.isCaughtUp,
    clusterVersion: service.versions.cluster,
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
  const sizes = { keys, maxKeys: orNull(limits.keys), bytes, maxBytes, heapBytes, historyBytes, revision, sessions };
  const expiryLagMs = Math.round(status.expiryLagMs ?? 0);
  return {
    ...sizes,
    watches: status.watchers,
    expiryLagMs,
    ...(capacity && ownMemoryOf(status, capacity)),
    ...originOfLimit(status),
  };
}

function ownMemoryOf(status: KVServerStatus, capacity: MemoryCapacity): Pick<StoreStatus, "ownMemory"> {
  if (capacity.stateBytes === Infinity) return {};
  // The leader decides how much history every replica must keep, so any excess takes the room of keys.
  const history = Math.min(status.historyBytes, status.limits.historyBytes ?? 0);
  const excess = Math.max(0, history - capacity.historyBytes);
  const byHeap = (status.heapBytes + excess) / capacity.heapBytes;
  const byMemory = (status.bytes + (status.uncountedBytes ?? 0) + excess) / capacity.stateBytes;
  return { ownMemory: { fullness: Math.max(byHeap, byMemory), kind: byHeap >= byMemory ? "heap" : "memory" } };
}

function originOfLimit(status: KVServerStatus): Pick<StoreStatus, "limitedBy" | "keepsOldLimit"> {
  const { [Internal.basis]: basis, heapBytes, stateBytes } = status.limits;
  if (basis === undefined) return {};
  const kept = basis.keepsOldLimit ? { keepsOldLimit: true as const } : {};
  // Only the default limits bound the heap.
  if (heapBytes === undefined) return kept;
  const isByHeap = maxBytesOf(status) < stateBytes;
  return {
    ...kept,
    limitedBy: isByHeap ? { node: basis.heapNode, kind: "heap" } : { node: basis.memoryNode, kind: "memory" },
  };
}

export function shardingStatus(server: NodeShardServer): ShardingStatus {
  const { enrollment, mapOf } = server.group;
  // A shard is "gone" once it has moved to another group.
  const held = server.shards().filter(({ state }) => state !== "gone");
  return {
    store: enrollment?.member[ShardMemberAt.store] ?? mapOf ?? "",
    name: enrollment?.member[ShardMemberAt.name] ?? null,
    hasMap: mapOf !== null,
    ...(mapOf !== null && { blockedMoves: server.group.blockedMoves }),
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

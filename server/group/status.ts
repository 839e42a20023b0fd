import { maxBytesOf, type KVServer, type KVServerStatus } from "../../kvraft/internal.js";
import { ShardMemberAt, type NodeShardServer } from "../../shards/internal.js";
import type { DurableStorage, RecoveryReport } from "../../storage/index.js";
import type { GroupStatus, ShardingStatus } from "../protocol/status.js";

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

export function diskStatus(durable: DurableStorage, dir: string): GroupStatus["disk"] {
  return { ...durable.stats(), dir, recovered: describeRecovery(durable.recovery) };
}

export function storeStatus(status: KVServerStatus): GroupStatus["store"] {
  const { keys, bytes, heapBytes, historyBytes, limits, revision, sessions } = status;
  const orNull = (limit: number): number | null => (limit === Infinity ? null : limit);
  const maxBytes = orNull(maxBytesOf(status));
  return { keys, maxKeys: orNull(limits.keys), bytes, maxBytes, heapBytes, historyBytes, revision, sessions };
}

export function shardingStatus(server: NodeShardServer): ShardingStatus {
  const { enrollment, mapOf } = server.group;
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

export function describeRecovery({ cut, lostSnapshot }: RecoveryReport): string | null {
  const parts: string[] = [];
  if (cut !== null) parts.push(`truncated ${cut.bytes} bytes of an interrupted write from ${cut.file} (${cut.reason})`);
  if (lostSnapshot) parts.push("discarded a partly received snapshot; the leader will send it again");
  return parts.length === 0 ? null : parts.join("; ");
}

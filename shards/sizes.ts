// Reports a shard's size, so that a mover can check whether it fits its target group. The memory that a shard takes
// depends on the cluster version of the group that holds it, and a move may cross versions.

import type { KvStore } from "../kvraft/internal.js";
import { SINCE, supports } from "../service/internal.js";
import type { GroupReport, ShardReport } from "./protocol.js";

export type ShardSizes = Pick<ShardReport, "bytes" | "heapBytes" | "packed">;

/**
 * Returns a store's sizes for any target. `packed` has those for cluster version 4 and later. `bytes` and `heapBytes`,
 * which are all that a mover of release 0.3.0 reads, have the larger sizes of earlier versions.
 */
export function sizesOf(store: KvStore): ShardSizes {
  return { ...store.memoryIn(SINCE.shards), packed: store.memoryIn(SINCE.packedPages) };
}

/** Returns a shard with the `bytes` and `heapBytes` that a group counts for it. */
export function countedBy<T extends ShardSizes>(group: Pick<GroupReport, "clusterVersion"> | undefined, shard: T): T {
  return supports(group?.clusterVersion ?? 0, "packedPages") ? { ...shard, ...shard.packed } : shard;
}

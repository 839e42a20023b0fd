// The size that a shard has in a group that serves it.

import type { KvStore } from "../kvraft/internal.js";
import { MIN_SERVING_VERSION } from "../service/internal.js";
import type { ShardReport } from "./protocol.js";

export type ShardSizes = Pick<ShardReport, "bytes" | "heapBytes">;

/** Returns the sizes that a store will have in a group. A store from an old backup counts its memory in another way. */
export function sizesOf(store: KvStore): ShardSizes {
  return store.memoryIn(MIN_SERVING_VERSION);
}

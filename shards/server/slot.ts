// The types of the state that a group of a sharded store replicates. `GroupStore` (group-store.ts) holds it.

import type { KvStore } from "../../kvraft/internal.js";
import type { Member, ShardState } from "../protocol.js";
import type { Arrival } from "./transfer.js";

/** The replicated state of one shard in a group. A change of epoch or state makes a new slot. */
export interface Slot {
  /** Rises with each move of the shard. A call is served only if it names this epoch. */
  readonly epoch: number;
  readonly state: ShardState;
  /** The shard's keys, while it is installed, serving or frozen. */
  readonly store?: KvStore;
  /** The parts so far, while the shard is arriving. */
  readonly arrival?: Arrival;
}

/** A group's membership in a sharded store. It is permanent, like the epochs that the group has seen. */
export interface Enrollment {
  readonly member: Member;
  /** The number of shards in the whole store. */
  readonly count: number;
  readonly mapAddress: string;
}

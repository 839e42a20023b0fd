// The interface through which a replica calls the others in its group, for the checks in confirmations.ts and
// recaller.ts.

import type { ClientEnd } from "../../labrpc/internal.js";

/**
 * The service with which a group's replicas check a moving shard, and invalidate the reads that a diverged replica has
 * served. Only peers may call it.
 */
export const REPAIR_SERVICE = "Repair";

/** The other replicas of a group, as a node knows them. */
export interface Peers {
  readonly endOf: (id: number) => ClientEnd | undefined;
  /** Returns whether the replicas differed when they last compared their states, and no majority agreed. */
  readonly hasConflict: () => boolean;
}

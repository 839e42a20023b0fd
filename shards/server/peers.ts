// What a replica needs to call the others in its group, for the checks in confirmations.ts and recaller.ts.

import type { ClientEnd } from "../../labrpc/internal.js";

/**
 * The service with which a group's replicas confirm moves and recall reads, from cluster version 4 on. Only peers may
 * call it.
 */
export const REPAIR_SERVICE = "Repair";

/** The other replicas of a group, as a node knows them. */
export interface Peers {
  readonly endOf: (id: number) => ClientEnd | undefined;
  /** Returns whether the last comparison has found replicas that differ, and no majority. */
  readonly hasConflict: () => boolean;
}

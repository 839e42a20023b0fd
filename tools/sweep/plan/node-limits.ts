// How whole nodes depart from the store settings in a plan. The oracles must allow for that.

import type { Plan } from "./plan.js";

/** A node's minimum for both the snapshot threshold and the state size limit. */
const LEAST_STATE_BYTES = 1000;

/**
 * Returns the store settings that the servers run with, and that oracles must check. Whole nodes raise them to their
 * minimums.
 */
export function effectiveKv({ kv, nodes }: Plan): Plan["kv"] {
  if (nodes !== true) return kv;
  const maxRaftState = kv.maxRaftState < 0 ? -1 : Math.max(kv.maxRaftState, LEAST_STATE_BYTES);
  const limits = kv.limits?.map((each) => ({ ...each, stateBytes: Math.max(each.stateBytes, LEAST_STATE_BYTES) }));
  return { ...kv, maxRaftState, ...(limits && { limits }) };
}

/**
 * Whether the plan can make a whole node leave the store's earlier revisions out of a snapshot, as it does while it is
 * short of space.
 */
export function mayOmitHistory({ faults, kv, nodes }: Plan): boolean {
  return nodes === true && (kv.historyBytes ?? 0) > 0 && faults.some(({ kind }) => kind === "diskFull");
}

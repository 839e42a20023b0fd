// Stamps: the leader's timestamps on log entries, from cluster version 3 on. With them a TTL also counts the time
// without a leader (store/leases/ttl-clock.ts). A stamp follows the last element of its command, where command-table.ts
// lets no client put one.

import { factsOf } from "./command-table.js";
import { OpKind, type LeaderOp, type WriteOp } from "./commands.js";

/** A reading of the TTL clock by the leader of `term`. */
export type Stamp = readonly [
  term: number,
  clockMs: number,
  /** At that moment, the wall clocks of a majority showed at most this time. 0 if the leader does not know them. */
  wallMs: number,
  /**
   * Only a checkpoint has this field, from cluster version 4 on. (A checkpoint is the entry by which a leader logs its
   * clocks.) It is null if the leader ignores downtime, and missing if there is nothing new to report.
   */
  confirmed?: ConfirmedTime | null,
];

/**
 * What a leader has learned by asking the servers for their wall clocks, to find out how long the cluster was down: a
 * majority's wall clocks are at least `offsetMs` ahead of the TTL clock. That downtime counts only for the TTLs that
 * started at or before `upToMs` on the TTL clock.
 */
export type ConfirmedTime = readonly [offsetMs: number, upToMs: number];

/** Returns the stamp of a command, if it has one. */
export function stampOf(op: WriteOp | LeaderOp): Stamp | undefined {
  const at = factsOf(op).stampAt;
  return at === null ? undefined : ((op as readonly unknown[])[at] as Stamp | undefined);
}

/**
 * Adds a stamp to a checkpoint, or to a write that `setsTtl`. A putFor is converted to the equivalent put, because a
 * stamp would be mistaken for its optional last field, `queue`. A putFor that does have a `queue` is never stamped.
 */
export function withStamp<T extends WriteOp | LeaderOp>(op: T, stamp: Stamp): T {
  const [kind, ...fields] = op;
  return [kind === OpKind.putFor ? OpKind.put : kind, ...fields, stamp] as unknown as T;
}

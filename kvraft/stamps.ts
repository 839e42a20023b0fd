// Stamps: the leader's timestamps on log entries. They advance the *TTL clock*, the
// replicated clock by which keys expire. It also counts the time without a leader (store/leases/ttl-clock.ts).
//
// A stamp follows the last element of its command, where command-table.ts lets no client put one.

import { factsOf } from "./command-table.js";
import { OpKind, type LeaderOp, type WriteOp } from "./commands.js";

/** A reading of the TTL clock by the leader of `term`. */
export type Stamp = readonly [
  term: number,
  clockMs: number,
  /** At that moment, the wall clocks of a majority showed at most this time. 0 if the leader does not know them. */
  wallMs: number,
  /**
   * A leader that has just measured downtime reports it here, in the periodic entry that
   * logs its clocks (a checkpoint). A leader that is configured to ignore downtime reports null. Other stamps lack the
   * field.
   */
  confirmed?: ConfirmedTime | null,
];

/**
 * The result of measuring downtime: a majority's wall clocks are at least `offsetMs` ahead of the TTL clock.
 *
 * While a leader runs, both clocks advance alike, so the offset is constant. During downtime only the wall clocks
 * advance. So a TTL has lost as much time as the offset has grown since the stamp of its write. The result applies only
 * to the TTLs that started at or before `upToMs` on the TTL clock.
 */
export type ConfirmedTime = readonly [offsetMs: number, upToMs: number];

/** Returns the stamp of a command, if it has one. */
export function stampOf(op: WriteOp | LeaderOp): Stamp | undefined {
  const at = factsOf(op).stampAt;
  return at === null ? undefined : ((op as readonly unknown[])[at] as Stamp | undefined);
}

/**
 * Adds a stamp to a checkpoint, or to a write that `setsTtl`.
 *
 * `[putFor, key, value, lease, ttlMs]` becomes the equivalent put, because a further element of a putFor would be read
 * as the name of a lock's queue.
 */
export function withStamp<T extends WriteOp | LeaderOp>(op: T, stamp: Stamp): T {
  const [kind, ...fields] = op;
  return [kind === OpKind.putFor ? OpKind.put : kind, ...fields, stamp] as unknown as T;
}

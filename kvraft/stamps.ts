// Stamps: the leader's timestamps on log entries, from cluster version 3 on. With them a TTL also counts the time
// without a leader (store/leases/ttl-clock.ts). A stamp follows the last element of its command, where command-table.ts
// lets no client put one.

import { factsOf } from "./command-table.js";
import { OpKind, type LeaderOp, type WriteOp } from "./commands.js";

/**
 * A reading of the TTL clock by the leader of `term`. At that moment, the wall clocks of a majority showed at most
 * `wallMs`, which is 0 if the leader does not know them. From cluster version 4 on, a checkpoint has `confirmed` if the
 * leader has just counted downtime, or null in its place if the leader ignores downtime.
 */
export type Stamp = readonly [term: number, clockMs: number, wallMs: number, confirmed?: ConfirmedTime | null];

/**
 * The result of counting downtime: a majority's wall clocks are at least `offsetMs` ahead of the TTL clock. It applies
 * only to TTLs that started at or before `upToMs` on the TTL clock.
 */
export type ConfirmedTime = readonly [offsetMs: number, upToMs: number];

/** Returns the stamp of a command, if it has one. */
export function stampOf(op: WriteOp | LeaderOp): Stamp | undefined {
  const at = factsOf(op).stampAt;
  return at === null ? undefined : ((op as readonly unknown[])[at] as Stamp | undefined);
}

/**
 * Adds a stamp to a checkpoint, or to a write that `setsTtl`. A putFor has its queue in the stamp's position, so it is
 * converted to the equivalent put.
 */
export function withStamp<T extends WriteOp | LeaderOp>(op: T, stamp: Stamp): T {
  const [kind, ...fields] = op;
  return [kind === OpKind.putFor ? OpKind.put : kind, ...fields, stamp] as unknown as T;
}

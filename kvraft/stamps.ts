// The leader's timestamps on log entries, from cluster version 3 on. With them a TTL also counts the time without a leader
// (store/ttl-clock.ts). A stamp follows the last element of its command, where command-checks.ts lets no client put one.

import {
  CheckpointAt,
  IncrementAt,
  OpKind,
  PutAt,
  PutForAt,
  PutIfAt,
  TouchAt,
  TransactionAt,
  ttlOfPut,
} from "./commands.js";
import type { LeaderOp, TransactionOp, WriteOp } from "./commands.js";

/**
 * A reading of the TTL clock by the leader of `term`. At that moment, the wall clocks of a majority showed at most `wallMs`, which
 * is 0 if the leader does not know them.
 */
export type Stamp = readonly [term: number, clockMs: number, wallMs: number];

/** The position of the stamp in each kind of command that may have one. */
const STAMP_AT = new Map<number, number>([
  [OpKind.put, PutAt.ttlMs + 1],
  [OpKind.putIf, PutIfAt.ttlMs + 1],
  [OpKind.increment, IncrementAt.ttlMs + 1],
  [OpKind.touch, TouchAt.ttlMs + 1],
  [OpKind.transaction, TransactionAt.otherwiseOps + 1],
  [OpKind.checkpoint, CheckpointAt.renewed + 1],
]);

/** Returns the stamp of a command, if it has one. */
export function stampOf(op: WriteOp | LeaderOp): Stamp | undefined {
  const at = STAMP_AT.get(op[0]);
  return at === undefined ? undefined : ((op as readonly unknown[])[at] as Stamp | undefined);
}

/** Whether a write may give a key a TTL. The leases of locks and those that clients grant are no such TTLs. */
export function setsTtl(op: WriteOp | TransactionOp | null): boolean {
  switch (op?.[0]) {
    case OpKind.touch:
      return true;
    case OpKind.putFor:
      return op[PutForAt.queue] === undefined;
    case OpKind.increment:
      return op[IncrementAt.ttlMs] !== undefined;
    case OpKind.put:
    case OpKind.putIf:
      return ttlOfPut(op) !== undefined;
    case OpKind.transaction:
      return op[TransactionAt.thenOps].some(setsTtl) || op[TransactionAt.otherwiseOps].some(setsTtl);
    default:
      return false;
  }
}

/** Adds a stamp to a checkpoint, or to a write that `setsTtl`. A putFor has its queue in that place, so it becomes the equal put. */
export function withStamp<T extends WriteOp | LeaderOp>(op: T, stamp: Stamp): T {
  const [kind, ...fields] = op;
  return [kind === OpKind.putFor ? OpKind.put : kind, ...fields, stamp] as unknown as T;
}

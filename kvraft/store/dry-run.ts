// The dry run of a transaction that deletes a large range, for transactions.ts.
//
// Undoing a large deleteRange costs a step for each key. So such a transaction first has a cheap dry run, which is
// rolled back, to find out whether the store would refuse it.
//
// In the dry run each deleteRange deletes only the keys that the transaction names. The other operations cannot tell
// the difference, so if the dry run is refused, the transaction would be too. Only the store's total limits depend on
// the other keys, so the dry run ignores those limits. It can change which refusal a transaction gets, so all replicas
// must run it.

import { bisect, charge, someInSteps, type Steps } from "../../runtime/index.js";
import { DeleteRangeAt, leaseOfPut, OpKind, type TransactionOp } from "../commands.js";
import { MAX_EAGER_DELETES, type Keyspace } from "./keyspace.js";
import { boundsOf } from "./reads.js";
import type { WriteContext } from "./refusals.js";

/** Returns the steps of the dry run, or null if the transaction needs none or cannot have one. */
export function* dryRunOf(ops: readonly TransactionOp[], keys: Keyspace): Steps<Iterable<TransactionOp | null> | null> {
  const isLarge = (op: TransactionOp): boolean =>
    op[0] === OpKind.deleteRange &&
    keys.items.countIn(...boundsOf([op[DeleteRangeAt.prefix], op[DeleteRangeAt.from], op[DeleteRangeAt.to]])) >
      MAX_EAGER_DELETES;
  // A lease that is dedicated to one key ends when that key is deleted, which a dry run misses if the key is not named.
  const usesOwnLease = (op: TransactionOp): boolean => keys.leaseOf(leaseOfPut(op) ?? 0)?.isOwn === true;
  return !(yield* someInSteps(ops, isLarge)) || (yield* someInSteps(ops, usesOwnLease)) ? null : dryOpsOf(ops);
}

/** Yields null after each deleteRange, so that the caller can pause even if it deletes no named key. */
function* dryOpsOf(ops: readonly TransactionOp[]): Generator<TransactionOp | null> {
  const named = ops.flatMap(([kind, key]) => (kind === OpKind.deleteRange ? [] : key));
  const keyAt = (position: number): string => named[position] as string;
  /** The positions in `named`, in the order of their keys. */
  const sorted = [...named.keys()].sort((a, b) => Number(keyAt(a) > keyAt(b)) - Number(keyAt(a) < keyAt(b)));
  const countBelow = (bound: string): number => bisect(0, sorted.length, (at) => keyAt(sorted[at] as number) >= bound);
  for (const op of ops) {
    if (op[0] !== OpKind.deleteRange) {
      yield op;
      continue;
    }
    const [from, to] = boundsOf([op[DeleteRangeAt.prefix], op[DeleteRangeAt.from], op[DeleteRangeAt.to]]);
    const inRange = sorted.slice(countBelow(from), to === "" ? undefined : countBelow(to));
    charge(1 + (from.length >>> 8) + inRange.length);
    for (const position of inRange.sort((a, b) => a - b)) yield [OpKind.delete, keyAt(position)];
    yield null;
  }
}

/** Lifts the limits on the store's total size. `rules` is the cluster version. */
export function withoutStoreLimits({ rules, limits }: WriteContext): WriteContext {
  return { rules, limits: { ...limits, stateBytes: Infinity, heapBytes: Infinity, keys: Infinity } };
}

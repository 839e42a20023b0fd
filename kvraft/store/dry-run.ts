// The dry run of a transaction that deletes a large range, for transactions.ts.
//
// Undoing a large deleteRange takes time for each key. So such a transaction first has a cheap dry run, which is
// rolled back, to find out whether the store would refuse it.
//
// In the dry run each deleteRange deletes only the keys that the transaction names. The other operations cannot tell
// the difference, so if the dry run is refused, the transaction would be too. Only the store's total limits depend on
// the other keys, so the dry run ignores those limits. It can change which refusal a transaction gets, so all replicas
// must run it.

import { bisect, charge, KeyMap, someInSteps, type Steps } from "../../runtime/index.js";
import { DeleteRangeAt, leaseOfPut, OpAt, OpKind, type TransactionOp } from "../commands.js";
import { MAX_EAGER_DELETES, type Keyspace } from "./keyspace.js";
import { boundsOf } from "./reads.js";
import type { WriteContext } from "./refusals.js";

type DeleteRange = Extract<TransactionOp, { readonly 0: typeof OpKind.deleteRange }>;

/** Returns the keys of a deleteRange as [from, to). An empty `to` means unbounded. */
function rangeOf(op: DeleteRange): [from: string, to: string] {
  return boundsOf([op[DeleteRangeAt.prefix], op[DeleteRangeAt.from], op[DeleteRangeAt.to]]);
}

/** Returns the operations of the dry run, or null if the transaction needs no dry run or cannot have one. */
export function* dryRunOf(ops: readonly TransactionOp[], keys: Keyspace): Steps<Iterable<TransactionOp | null> | null> {
  const isLarge = (op: TransactionOp): boolean =>
    op[0] === OpKind.deleteRange && keys.items.countIn(...rangeOf(op)) > MAX_EAGER_DELETES;
  // A lease that is dedicated to one key ends when that key is deleted, which a dry run misses if the key is
  // not named. No lease has the id 0.
  const usesDedicatedLease = (op: TransactionOp): boolean => keys.leaseOf(leaseOfPut(op) ?? 0)?.isDedicated === true;

  const needsDryRun = yield* someInSteps(ops, isLarge);
  if (!needsDryRun) return null;
  const wouldBeInexact = yield* someInSteps(ops, usesDedicatedLease);
  return wouldBeInexact ? null : dryOpsOf(ops);
}

/**
 * Yields the transaction's operations, with each deleteRange replaced by deletes of the named keys in its range. Those
 * come in the order in which the transaction first names them. A null follows each range, so that the caller can pause
 * even if the range has no named key.
 */
export function* dryOpsOf(ops: readonly TransactionOp[]): Generator<TransactionOp | null> {
  const firstNamedAt = new KeyMap<number>();
  for (const [position, [kind, key]] of ops.entries()) {
    if (kind !== OpKind.deleteRange && !firstNamedAt.has(key)) firstNamedAt.set(key, position);
  }
  const positionOf = (key: string): number => firstNamedAt.get(key) as number;

  // The named keys that may exist at this point, sorted. At first that is all of them. A key leaves the list when a
  // range deletes it, and returns when an operation names it. So overlapping ranges do not delete the same keys over
  // and over, which would take quadratic time.
  const mayExist = [...firstNamedAt.keys()].sort();
  const countBelow = (bound: string): number => bisect(0, mayExist.length, (at) => (mayExist[at] as string) >= bound);

  for (const op of ops) {
    if (op[0] !== OpKind.deleteRange) {
      const at = countBelow(op[OpAt.key]);
      if (mayExist[at] !== op[OpAt.key]) mayExist.splice(at, 0, op[OpAt.key]);
      yield op;
      continue;
    }

    const [from, to] = rangeOf(op);
    const start = countBelow(from);
    const end = to === "" ? mayExist.length : countBelow(to);
    const deleted = mayExist.splice(start, end - start);
    // Report the CPU work: one unit for the search, one for each 256 bytes of the bound, and one for each deleted key.
    charge(1 + (from.length >>> 8) + deleted.length);
    for (const key of deleted.sort((a, b) => positionOf(a) - positionOf(b))) yield [OpKind.delete, key];
    yield null;
  }
}

/** Lifts the limits on the store's total size. `rules` is the cluster version. */
export function withoutStoreLimits({ rules, limits }: WriteContext): WriteContext {
  return { rules, limits: { ...limits, stateBytes: Infinity, heapBytes: Infinity, keys: Infinity } };
}

// Applies a Clerk's transaction to the store, for writer.ts: evaluates its conditions, runs one branch, and rolls that
// branch back if the store refuses a step. The generators yield where the server may pause a long command.
//
// Rolling back the delete of a large range is slow. So a transaction with such a delete first has a cheap *dry run*
// (dry-run.ts). If the store refuses the dry run, the real branch never runs.

import { mustPause, someInSteps, type Steps } from "../../runtime/index.js";
import { followsOldRule } from "../../service/internal.js";
import { GetAt, INCREMENT_STEP, isRange, leaseOfPut, MAX_READ_BYTES, OpKind, Refused, ttlOfPut } from "../commands.js";
import type { Condition, KeyValue, RangeCondition, Refusal, SimpleOp } from "../commands.js";
import type { IncrementStep, TransactionStep, TransactionResult, WriteOp } from "../commands.js";
import { dryRunOf, withoutStoreLimits } from "./dry-run.js";
import { holds } from "./items/conditions.js";
import { rowOf, type UnknownRevision, type ValueObserver } from "./items/items.js";
import type { Keyspace } from "./keyspace.js";
import { boundsOf } from "./reads.js";
import type { WriteContext } from "./refusals.js";

export type TransactionWrite = Extract<WriteOp, { readonly 0: typeof OpKind.transaction }>;

/** The store, as one transaction sees it. */
export interface TransactionTarget {
  readonly keys: Keyspace;
  /** The revision that readers see for a key of data format 1, which has no revisions. */
  readonly unknownRevision: UnknownRevision;
  readonly onValueCompared: ValueObserver;
  write(op: SimpleOp, context: WriteContext): Steps<number | Refusal>;
  /** A refusal names the step by its `position` in the branch. */
  increment(step: IncrementStep, position: number, context: WriteContext): Steps<number | Refusal>;
  revision(): number;
  /** Undoes all writes of this transaction. */
  rollBack(): Steps;
}

export function* applyTransaction(
  [, conditions, then, otherwise]: TransactionWrite,
  context: WriteContext,
  store: TransactionTarget,
): Steps<TransactionResult | Refusal> {
  const conditionsHeld = yield* areMet(conditions, store);
  const ops = conditionsHeld ? then : otherwise;
  if (yield* reusesLease(ops, store.keys)) return [Refused.lease, 0, 0];

  // The dry run finds refusals such as a missing lease or a value that is too large. It ignores the limits of the whole
  // store: its bytes, its heap and its number of keys.
  const dryOps = followsOldRule(context.rules, "noDryRun") ? null : yield* dryRunOf(ops, store.keys);
  if (dryOps !== null) {
    const dryResult = yield* runBranch(store, ops, withoutStoreLimits(context), conditionsHeld, dryOps);
    // A refusal begins with a number, and a transaction's result with a boolean.
    const isRefused = typeof dryResult[0] === "number";
    if (isRefused) return dryResult;
  }

  return yield* runBranch(store, ops, context, conditionsHeld);
}

function* areMet(
  conditions: readonly (Condition | RangeCondition)[],
  { keys, unknownRevision, onValueCompared }: TransactionTarget,
): Steps<boolean> {
  for (const condition of conditions) {
    if (mustPause()) yield;
    const isMet = isRange(condition)
      ? yield* isUnchanged(condition, keys)
      : holds(condition, keys.items.get(condition[0]), unknownRevision, onValueCompared);
    if (!isMet) return false;
  }
  return true;
}

/** Whether a range still has the keys that a client has read at some revision, and none of them was modified since. */
function* isUnchanged(condition: RangeCondition, { floor, items }: Keyspace): Steps<boolean> {
  const [prefix, _field, count, revision, rangeFrom, rangeTo] = condition;
  // If the cluster was restored from a backup, it began at the revision `floor`. A read at a lower revision may have
  // seen writes that the backup lacks.
  if (revision < floor) return false;
  const [from, to] = boundsOf([prefix, rangeFrom, rangeTo]);
  return items.countIn(from, to) === count && !(yield* items.isModifiedAfter(revision, from, to));
}

/**
 * Whether the branch would create a lease whose id is taken. Each put with a TTL creates a lease.
 *
 * An id counts as taken even if an earlier step would end its lease. That is because a rollback revives leases by id,
 * and so could not tell the old lease from the new one.
 */
function* reusesLease(ops: readonly TransactionStep[], keys: Keyspace): Steps<boolean> {
  const ids = ops.filter((op) => ttlOfPut(op) !== undefined).map((op) => leaseOfPut(op) as number);
  if (ids.length === 0) return false;
  return new Set(ids).size < ids.length || (yield* someInSteps(ids, (id) => keys.leaseOf(id) !== undefined));
}

/**
 * Runs a branch, and rolls it back if the store refuses a step. In a dry run, `dryOps` run in place of the branch, and
 * are always rolled back. A null among them is only a chance to pause.
 */
function* runBranch(
  store: TransactionTarget,
  branch: readonly TransactionStep[],
  context: WriteContext,
  conditionsHeld: boolean,
  dryOps?: Iterable<TransactionStep | null>,
): Steps<TransactionResult | Refusal> {
  const isDry = dryOps !== undefined;
  const { items, leases } = store.keys;
  leases.beginTransaction();

  const results: (number | KeyValue | null)[] = [];
  let readBytes = 0;
  let refusal: Refusal | undefined;
  // The index in `branch` of the latest increment, which its refusal reports. It is searched for and not counted,
  // because `dryOps` has the same increments as `branch`, but at other indexes.
  let incrementIndex = -1;
  for (const op of dryOps ?? branch) {
    if (mustPause()) yield;
    if (op === null) continue;

    if (op[0] === OpKind.get) {
      const item = items.get(op[GetAt.key]);
      readBytes += item?.bytes ?? 0;
      if (readBytes > MAX_READ_BYTES) {
        refusal = [Refused.readBytes, readBytes, MAX_READ_BYTES];
        break;
      }
      results.push(item === undefined ? null : rowOf(item, store.unknownRevision));
      continue;
    }

    let result: number | Refusal;
    if (op[0] === INCREMENT_STEP) {
      incrementIndex = branch.indexOf(op, incrementIndex + 1);
      result = yield* store.increment(op, incrementIndex, context);
    } else {
      result = yield* store.write(op, context);
    }
    if (typeof result !== "number") {
      refusal = result;
      break;
    }
    results.push(result);
  }

  if (refusal !== undefined || isDry) yield* store.rollBack();
  yield* leases.endTransaction();
  return refusal ?? [conditionsHeld, store.revision(), results];
}

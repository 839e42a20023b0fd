// Applies a transaction: evaluates its conditions, runs one branch, and rolls that branch back if the store refuses a step.

import {
  GetAt,
  isRange,
  leaseOfPut,
  MAX_READ_BYTES,
  OpKind,
  RangeConditionAt,
  Refused,
  ttlOfPut,
} from "../commands.js";
import type { Condition, KeyValue, RangeCondition, Refusal, SimpleOp } from "../commands.js";
import type { TransactionOp, TransactionResult, WriteOp } from "../commands.js";
import { dryRunOf, withoutStoreLimits } from "./dry-run.js";
import { holds, rowOf, type UnknownRevision } from "./items.js";
import type { Keyspace } from "./keyspace.js";
import { boundsOf } from "./reads.js";
import type { WriteContext } from "./refusals.js";

export type TransactionWrite = Extract<WriteOp, { readonly 0: typeof OpKind.transaction }>;

/** The store, as one transaction sees it. */
export interface TransactionTarget {
  readonly keys: Keyspace;
  readonly unknown: UnknownRevision;
  write(op: SimpleOp, context: WriteContext): number | Refusal;
  revision(): number;
  /** Undoes all writes of this transaction. */
  rollBack(): void;
}

export function applyTransaction(
  [, conditions, then, otherwise]: TransactionWrite,
  context: WriteContext,
  store: TransactionTarget,
): TransactionResult | Refusal {
  const isTrue = conditions.every((condition) => isMet(condition, store));
  const ops = isTrue ? then : otherwise;
  if (reusesLease(ops, store.keys)) return [Refused.lease, 0, 0];
  const dryOps = context.rules < 2 ? null : dryRunOf(ops, store.keys);
  const dryResult = dryOps && run(store, dryOps, withoutStoreLimits(context), isTrue, true);
  return dryResult && typeof dryResult[0] === "number" ? dryResult : run(store, ops, context, isTrue, false);
}

function isMet(condition: Condition | RangeCondition, { keys, unknown }: TransactionTarget): boolean {
  const { items } = keys;
  if (!isRange(condition)) return holds(condition, items.get(condition[0]), unknown);
  const [prefix, , count, revision] = condition;
  if (revision < keys.floor) return false;
  const [from, to] = boundsOf([prefix, condition[RangeConditionAt.from], condition[RangeConditionAt.to]]);
  return items.countIn(from, to) === count && !items.isModifiedAfter(revision, from, to);
}

/**
 * Whether a new lease has the id of an existing one or of another new one. A rollback revives leases by id, so an id must mean
 * one lease throughout the transaction, even if an earlier step ends that lease.
 */
function reusesLease(ops: readonly TransactionOp[], keys: Keyspace): boolean {
  const ids = ops.filter((op) => ttlOfPut(op) !== undefined).map((op) => leaseOfPut(op) as number);
  return ids.length > 0 && (new Set(ids).size < ids.length || ids.some((id) => keys.leaseOf(id) !== undefined));
}

function run(
  store: TransactionTarget,
  ops: readonly TransactionOp[],
  context: WriteContext,
  isTrue: boolean,
  isDry: boolean,
): TransactionResult | Refusal {
  const { items, leases } = store.keys;
  leases.beginTransaction();
  const results: (number | KeyValue | null)[] = [];
  let readBytes = 0;
  let refusal: Refusal | undefined;
  for (const op of ops) {
    if (op[0] === OpKind.get) readBytes += items.get(op[GetAt.key])?.bytes ?? 0;
    const exceedsReadLimit = readBytes > MAX_READ_BYTES;
    const result = exceedsReadLimit
      ? ([Refused.readBytes, readBytes, MAX_READ_BYTES] as const)
      : step(store, op, context);
    if (typeof result === "object" && result !== null && result.length === 3) {
      refusal = result;
      break;
    }
    results.push(result);
  }
  if (refusal !== undefined || isDry) store.rollBack();
  leases.endTransaction();
  return refusal ?? [isTrue, store.revision(), results];
}

function step(store: TransactionTarget, op: TransactionOp, context: WriteContext): number | Refusal | KeyValue | null {
  if (op[0] !== OpKind.get) return store.write(op, context);
  const item = store.keys.items.get(op[GetAt.key]);
  return item === undefined ? null : rowOf(item, store.unknown);
}

// Validates the commands of etcd-commands.ts before they enter the log. `apply` must be able to run every command that
// passes.

import { isCount } from "../runtime/index.js";
import {
  CompareResult,
  CompareTarget,
  DeleteStepAt,
  EtcdKind,
  MAX_TXN_DEPTH,
  MAX_TXN_STEPS,
  PutStepAt,
  RangeStepAt,
  StepAt,
  TxnStepAt,
} from "./etcd-commands.js";
import { SortOrder, SortTarget, StepKind } from "./etcd-commands.js";
import { isText, isTtl, isValue } from "./values.js";

const MAX_OWNER_LENGTH = 64;
const MAX_RANGE_FLAGS = 3;
const MAX_PUT_FLAGS = 7;

/** Whether a value is an int64 in the one form that the store uses: a bigint only if it is not a safe integer. */
export function isLeaseId(id: unknown): boolean {
  if (typeof id !== "bigint") return Number.isSafeInteger(id) && !Object.is(id, -0);
  return BigInt.asIntN(64, id) === id && !Number.isSafeInteger(Number(id));
}

/** Whether a key is a `ByteString`: a string with one character for each byte. */
const isBytes = (key: unknown): boolean => typeof key === "string" && !/[\u0100-\uffff]/.test(key);
/** Whether a value is an integer from 0 to `max`. An enum that begins at 0 is checked against its last member. */
const isUpTo = (value: unknown, max: number): boolean => isCount(value) && value <= max;

export function isEtcdOp(op: readonly unknown[]): boolean {
  const [kind, first, ttlMs, owner] = op;
  switch (kind) {
    case EtcdKind.etcdTxn:
      return isTxn(op, 1, { steps: 0 });
    case EtcdKind.compact:
      return op.length === 2 && isCount(first);
    case EtcdKind.etcdGrant: {
      const isOwner = isText(owner) && owner.length <= MAX_OWNER_LENGTH;
      return op.length === 4 && isLeaseId(first) && first !== 0 && isTtl(ttlMs) && isOwner;
    }
    case EtcdKind.etcdRevoke:
      return op.length === 2 && isLeaseId(first);
    default:
      return false;
  }
}

/** `seen.steps` counts the comparisons and steps of the outermost transaction and all nested ones. */
function isTxn(txn: readonly unknown[], depth: number, seen: { steps: number }): boolean {
  const isListOf = (list: unknown, isElement: (element: readonly unknown[]) => boolean): boolean =>
    Array.isArray(list) &&
    (seen.steps += list.length) <= MAX_TXN_STEPS &&
    list.every((element) => Array.isArray(element) && isElement(element));
  const isStep = (step: readonly unknown[]): boolean =>
    step[0] === StepKind.txn ? depth < MAX_TXN_DEPTH && isTxn(step, depth + 1, seen) : isSimpleStep(step);
  return (
    txn.length === 4 &&
    isListOf(txn[TxnStepAt.compares], isCompare) &&
    isListOf(txn[TxnStepAt.success], isStep) &&
    isListOf(txn[TxnStepAt.failure], isStep)
  );
}

function isCompare(compare: readonly unknown[]): boolean {
  const [key, rangeEnd, target, result, operand] = compare;
  if (compare.length !== 5 || !isBytes(key) || !isBytes(rangeEnd)) return false;
  if (!isUpTo(target, CompareTarget.lease) || !isUpTo(result, CompareResult.notEqual)) return false;
  if (target === CompareTarget.value) return isValue(operand);
  return target === CompareTarget.lease ? isLeaseId(operand) : Number.isSafeInteger(operand);
}

function isSimpleStep(step: readonly unknown[]): boolean {
  if (!isBytes(step[StepAt.key])) return false;
  switch (step[0]) {
    case StepKind.range: {
      const isSortValid =
        isUpTo(step[RangeStepAt.sortOrder], SortOrder.descend) &&
        isUpTo(step[RangeStepAt.sortTarget], SortTarget.value);
      const areCounts = step.slice(3).every(isCount) && isUpTo(step[RangeStepAt.flags], MAX_RANGE_FLAGS);
      return step.length === 12 && isBytes(step[RangeStepAt.rangeEnd]) && isSortValid && areCounts;
    }
    case StepKind.put:
      return (
        step.length === 5 &&
        isValue(step[PutStepAt.value]) &&
        isLeaseId(step[PutStepAt.lease]) &&
        isUpTo(step[PutStepAt.flags], MAX_PUT_FLAGS)
      );
    case StepKind.delete:
      return (
        step.length === 4 && isBytes(step[DeleteStepAt.rangeEnd]) && typeof step[DeleteStepAt.prevKv] === "boolean"
      );
    default:
      return false;
  }
}

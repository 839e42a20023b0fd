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
import {
  CompactAt,
  EtcdGrantAt,
  EtcdRevokeAt,
  PutFlag,
  RangeFlag,
  SortOrder,
  SortTarget,
  StepKind,
} from "./etcd-commands.js";
import { isText, isTtl, isValue } from "./values.js";

const MAX_OWNER_LENGTH = 64;
const ALL_RANGE_FLAGS = RangeFlag.keysOnly | RangeFlag.countOnly;
const ALL_PUT_FLAGS = PutFlag.prevKv | PutFlag.ignoreValue | PutFlag.ignoreLease;

/** Whether a value is an int64 in the one form that the store uses: a bigint only if it is not a safe integer. */
export function isLeaseId(id: unknown): boolean {
  if (typeof id !== "bigint") return Number.isSafeInteger(id) && !Object.is(id, -0);
  return BigInt.asIntN(64, id) === id && !Number.isSafeInteger(Number(id));
}

/** Whether a key is a string with one character for each byte. */
const isByteString = (key: unknown): boolean => typeof key === "string" && !/[\u0100-\uffff]/.test(key);
/** Whether a value is an integer from 0 to `max`. An enum that begins at 0 is checked against its last member. */
const isUpTo = (value: unknown, max: number): boolean => isCount(value) && value <= max;

export function isEtcdOp(op: readonly unknown[]): boolean {
  switch (op[0]) {
    case EtcdKind.etcdTxn:
      return isTxn(op, 1, { steps: 0 });
    case EtcdKind.compact:
      return op.length === 2 && isCount(op[CompactAt.revision]);
    case EtcdKind.etcdGrant: {
      const lease = op[EtcdGrantAt.lease];
      const owner = op[EtcdGrantAt.owner];
      const isOwner = isText(owner) && owner.length <= MAX_OWNER_LENGTH;
      return op.length === 4 && isLeaseId(lease) && lease !== 0 && isTtl(op[EtcdGrantAt.ttlMs]) && isOwner;
    }
    case EtcdKind.etcdRevoke:
      return op.length === 2 && isLeaseId(op[EtcdRevokeAt.lease]);
    default:
      return false;
  }
}

/** `seen.steps` counts the comparisons and steps of the outermost transaction and all nested ones. */
function isTxn(txn: readonly unknown[], depth: number, seen: { steps: number }): boolean {
  /** Validates a list, and adds its length to `seen.steps`. */
  const countAndCheck = (list: unknown, isElement: (element: readonly unknown[]) => boolean): boolean => {
    if (!Array.isArray(list)) return false;
    seen.steps += list.length;
    return seen.steps <= MAX_TXN_STEPS && list.every((element) => Array.isArray(element) && isElement(element));
  };
  const isStep = (step: readonly unknown[]): boolean =>
    step[0] === StepKind.txn ? depth < MAX_TXN_DEPTH && isTxn(step, depth + 1, seen) : isSimpleStep(step);
  return (
    txn.length === 4 &&
    countAndCheck(txn[TxnStepAt.compares], isCompare) &&
    countAndCheck(txn[TxnStepAt.success], isStep) &&
    countAndCheck(txn[TxnStepAt.failure], isStep)
  );
}

function isCompare(compare: readonly unknown[]): boolean {
  const [key, rangeEnd, target, result, operand] = compare;
  if (compare.length !== 5 || !isByteString(key) || !isByteString(rangeEnd)) return false;
  if (!isUpTo(target, CompareTarget.lease) || !isUpTo(result, CompareResult.notEqual)) return false;
  if (target === CompareTarget.value) return isValue(operand);
  return target === CompareTarget.lease ? isLeaseId(operand) : Number.isSafeInteger(operand);
}

function isSimpleStep(step: readonly unknown[]): boolean {
  if (!isByteString(step[StepAt.key])) return false;
  switch (step[0]) {
    case StepKind.range: {
      const isSortValid =
        isUpTo(step[RangeStepAt.sortOrder], SortOrder.descend) &&
        isUpTo(step[RangeStepAt.sortTarget], SortTarget.value);
      // All fields from `limit` on are numbers.
      const areNumbersValid =
        step.slice(RangeStepAt.limit).every(isCount) && isUpTo(step[RangeStepAt.flags], ALL_RANGE_FLAGS);
      return step.length === 12 && isByteString(step[RangeStepAt.rangeEnd]) && isSortValid && areNumbersValid;
    }
    case StepKind.put:
      return (
        step.length === 5 &&
        isValue(step[PutStepAt.value]) &&
        isLeaseId(step[PutStepAt.lease]) &&
        isUpTo(step[PutStepAt.flags], ALL_PUT_FLAGS)
      );
    case StepKind.delete:
      return (
        step.length === 4 && isByteString(step[DeleteStepAt.rangeEnd]) && typeof step[DeleteStepAt.prevKv] === "boolean"
      );
    default:
      return false;
  }
}

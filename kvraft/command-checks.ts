// Validates the commands and queries that clients send.

import { isCount } from "../runtime/index.js";
import {
  AppendAt,
  ConditionAt,
  DeleteRangeAt,
  Field,
  GetAt,
  GrantAt,
  IncrementAt,
  isRange,
  KEEP_LEASE,
  ListFlag,
  MAX_TRANSACTION_OPS,
  MAX_TRANSACTION_RANGES,
  OpAt,
  OpKind,
  PutAt,
  PutForAt,
  PutIfAt,
  QueryKind,
  RANGE,
  RevokeAt,
  TouchAt,
  TransactionAt,
  type RangeCondition,
  type Relation,
} from "./commands.js";
import { isEtcdOp, isLeaseId } from "./etcd-checks.js";
import { isText, isTtl, isValue } from "./values.js";

const RELATIONS: readonly unknown[] = ["=", "!=", "<", ">"] satisfies Relation[];

/** Validates a write from a client. The store must be able to apply and snapshot every write that passes. */
export function isWriteOp(op: unknown): boolean {
  if (!Array.isArray(op)) return false;
  switch (op[0]) {
    case OpKind.transaction:
      return (
        op.length === 4 &&
        isListOf(op[TransactionAt.conditions], isCondition) &&
        (op[TransactionAt.conditions] as RangeCondition[]).filter(isRange).length <= MAX_TRANSACTION_RANGES &&
        isListOf(op[TransactionAt.thenOps], isTransactionOp) &&
        isListOf(op[TransactionAt.otherwiseOps], isTransactionOp)
      );
    case OpKind.grant:
      return op.length === 3 && isPositive(op[GrantAt.lease]) && isTtl(op[GrantAt.ttlMs]);
    case OpKind.revoke:
      return op.length === 2 && isPositive(op[RevokeAt.lease]);
    case OpKind.increment:
      return (
        (op.length === 3 || endsWithNewLease(op, IncrementAt.lease)) &&
        isText(op[IncrementAt.key]) &&
        Number.isSafeInteger(op[IncrementAt.by])
      );
    case OpKind.touch:
      return isText(op[TouchAt.key]) && endsWithNewLease(op, TouchAt.lease);
    case OpKind.putFor:
      return (
        (op.length === 5 || (op.length === 6 && isText(op[PutForAt.queue]))) &&
        isText(op[PutForAt.key]) &&
        isValue(op[PutForAt.value]) &&
        isPositive(op[PutForAt.lease]) &&
        isTtl(op[PutForAt.ttlMs])
      );
    default:
      return op[0] > OpKind.increment ? isEtcdOp(op) : isSimpleOp(op);
  }
}

function isSimpleOp(op: readonly unknown[]): boolean {
  if (!isText(op[OpAt.key])) return false;
  switch (op[0]) {
    case OpKind.delete:
      return op.length === 2;
    case OpKind.put:
      return endsWithLease(op, 3) && isValue(op[PutAt.value]);
    case OpKind.append:
      return op.length === 3 && isText(op[AppendAt.text]);
    case OpKind.deleteRange:
      return op.length === 4 && isText(op[DeleteRangeAt.from]) && isText(op[DeleteRangeAt.to]);
    case OpKind.putIf:
      return endsWithLease(op, 4) && isValue(op[PutIfAt.value]) && isCount(op[PutIfAt.version]);
    default:
      return false;
  }
}

/** Whether a write ends at index `at`, or has only a lease and an optional TTL from there on. */
function endsWithLease(op: readonly unknown[], at: number): boolean {
  if (op.length === at + 1) return op[at] === KEEP_LEASE || isPositive(op[at]);
  return op.length === at || endsWithNewLease(op, at);
}

function endsWithNewLease(op: readonly unknown[], at: number): boolean {
  return op.length === at + 2 && isPositive(op[at]) && isTtl(op[at + 1]);
}

function isTransactionOp(op: unknown): boolean {
  return Array.isArray(op) && (op[0] === OpKind.get ? op.length === 2 && isText(op[GetAt.key]) : isSimpleOp(op));
}

function isCondition(condition: unknown): boolean {
  if (!Array.isArray(condition)) return false;
  if (condition[ConditionAt.field] === RANGE) {
    const [prefix, , count, revision, from, to] = condition as unknown[];
    return condition.length === 6 && [prefix, from, to].every(isText) && isCount(count) && isCount(revision);
  }
  if (condition.length !== 4) return false;
  const [key, field, relation, operand] = condition as unknown[];
  if (!isText(key) || !RELATIONS.includes(relation)) return false;
  if (field === Field.value) return isValue(operand) || operand === null;
  return isCount(field) && field < Field.value && isCount(operand);
}

const isListOf = (list: unknown, isElement: (value: unknown) => boolean): boolean =>
  Array.isArray(list) && list.length <= MAX_TRANSACTION_OPS && list.every(isElement);

const isPositive = (value: unknown): boolean => isCount(value) && value > 0;

export function isQuery(query: unknown): boolean {
  if (!Array.isArray(query)) return typeof query === "string";
  const [kind, key, ...rest] = query as unknown[];
  if (kind === QueryKind.readIndex) return query.length === 1;
  if (kind === QueryKind.renewLease || kind === QueryKind.leaseTtl) return rest.length === 0 && isLeaseId(key);
  if (typeof key !== "string") return false;
  switch (kind) {
    case QueryKind.entry:
    case QueryKind.changes:
      return rest.length === 1 && isCount(rest[0]);
    case QueryKind.sizes:
    case QueryKind.leases:
      return rest.length === 1 && (typeof rest[0] === "string" || (kind === QueryKind.leases && isCount(rest[0])));
    case QueryKind.list: {
      const [from, to, limit, keysOnly, at, flags] = rest;
      const isSpan = typeof from === "string" && typeof to === "string";
      const hasFlags = rest.length === 6 && isCount(flags) && flags <= (ListFlag.reverse | ListFlag.withTtl);
      return (
        (rest.length === 5 || hasFlags) && isSpan && isCount(limit) && typeof keysOnly === "boolean" && isCount(at)
      );
    }
    default:
      return false;
  }
}

// Validates the fields that several kinds of the store's commands share, for the rows of command-table.ts.

import { isCount } from "../runtime/index.js";
import { ConditionAt, Field, isRange, KEEP_LEASE, MAX_TRANSACTION_OPS, MAX_TRANSACTION_RANGES } from "./commands.js";
import { RANGE, type Condition, type RangeCondition, type Relation } from "./commands.js";
import { isText, isTtl, isValue } from "./values.js";

const RELATIONS: readonly unknown[] = ["=", "!=", "<", ">"] satisfies Relation[];

/** Whether a write's fields from index `at` on are nothing, a lease alone, or a new lease and its TTL. */
export function endsWithOptionalLease(op: readonly unknown[], at: number): boolean {
  if (op.length === at) return true;
  if (op.length === at + 1) return op[at] === KEEP_LEASE || isPositive(op[at]);
  return endsWithNewLease(op, at);
}

/** Whether a write has exactly two fields from index `at` on: the id of a new lease, and its TTL. */
export function endsWithNewLease(op: readonly unknown[], at: number): boolean {
  return op.length === at + 2 && isPositive(op[at]) && isTtl(op[at + 1]);
}

export function areConditions(list: unknown): boolean {
  if (!isTransactionList(list, isCondition)) return false;
  const ranges = (list as (Condition | RangeCondition)[]).filter(isRange);
  return ranges.length <= MAX_TRANSACTION_RANGES;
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

  // The fields before `value` are the numeric ones: the version and the two revisions.
  return isCount(field) && field < Field.value && isCount(operand);
}

/** Validates one list of a transaction, which is its conditions or a branch: the length, and each element. */
export const isTransactionList = (list: unknown, isElement: (value: unknown) => boolean): boolean =>
  Array.isArray(list) && list.length <= MAX_TRANSACTION_OPS && list.every(isElement);

export const isPositive = (value: unknown): boolean => isCount(value) && value > 0;

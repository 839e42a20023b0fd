// Converts the keys, prefixes and bounds of the Clerk's commands from text to the form in which the store keeps them:
// a string with one character for each byte (keys.ts). For an ASCII key the two forms are the same.

import { factsOf } from "../command-table.js";
import { ConditionAt, isRange, OpKind, RangeConditionAt } from "../commands.js";
import type { Condition, LeaderOp, RangeCondition, TransactionOp, WriteOp } from "../commands.js";

export type KeyEncoder = (text: string) => string;

/** Returns a command with stored keys. A simple write with ASCII keys is returned as it is. */
export function storedCommand(op: WriteOp | LeaderOp, encode: KeyEncoder): WriteOp | LeaderOp {
  if (op[0] !== OpKind.transaction) return withStoredKeys(op, encode);
  const [kind, conditions, then, otherwise] = op;
  const step = (each: TransactionOp): TransactionOp => withStoredKeys(each, encode);
  return [kind, conditions.map((each) => storedCondition(each, encode)), then.map(step), otherwise.map(step)];
}

function withStoredKeys<T extends WriteOp | LeaderOp | TransactionOp>(op: T, encode: KeyEncoder): T {
  let stored = op;
  // The table of commands says at which positions each kind of command has keys.
  for (const at of factsOf(op).keysAt) {
    if (op[at] !== undefined) stored = encodeAt(stored, at, encode);
  }
  return stored;
}

function storedCondition(condition: Condition | RangeCondition, encode: KeyEncoder): Condition | RangeCondition {
  if (!isRange(condition)) return encodeAt(condition, ConditionAt.key, encode);

  let stored = encodeAt(condition, RangeConditionAt.to, encode);
  stored = encodeAt(stored, RangeConditionAt.from, encode);
  return encodeAt(stored, RangeConditionAt.prefix, encode);
}

/** Encodes one element of a tuple. The tuple is copied if that changes it, because the log may share it. */
function encodeAt<T extends readonly unknown[]>(tuple: T, at: number, encode: KeyEncoder): T {
  const key = encode(tuple[at] as string);
  return key === tuple[at] ? tuple : (tuple.with(at, key) as unknown as T);
}

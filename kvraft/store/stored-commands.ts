// Converts the keys, prefixes and bounds of the Clerk's commands from text to the form in which the store keeps them.

import { isRange, OpKind, PutForAt, TransactionAt } from "../commands.js";
import type { Condition, LeaderOp, RangeCondition, TransactionOp, WriteOp } from "../commands.js";

export type KeyEncoder = (text: string) => string;

/** Returns a command with stored keys. A simple write with ASCII keys is returned as it is. */
export function storedCommand(op: WriteOp | LeaderOp, encode: KeyEncoder): WriteOp | LeaderOp {
  switch (op[0]) {
    case OpKind.transaction: {
      const step = (each: TransactionOp): TransactionOp => storedStep(each, encode);
      return [
        op[0],
        op[TransactionAt.conditions].map((each) => storedCondition(each, encode)),
        op[TransactionAt.thenOps].map(step),
        op[TransactionAt.otherwiseOps].map(step),
      ];
    }
    case OpKind.put:
    case OpKind.append:
    case OpKind.delete:
    case OpKind.putIf:
    case OpKind.deleteRange:
      return storedStep(op, encode);
    case OpKind.increment:
    case OpKind.touch:
      return encodeAt(op, 1, encode);
    case OpKind.putFor:
      return encodeAt(op[PutForAt.queue] === undefined ? op : encodeAt(op, 5, encode), 1, encode);
    default:
      return op;
  }
}

function storedStep<T extends TransactionOp>(op: T, encode: KeyEncoder): T {
  return encodeAt(op[0] === OpKind.deleteRange ? encodeAt(encodeAt(op, 3, encode), 2, encode) : op, 1, encode);
}

function storedCondition(condition: Condition | RangeCondition, encode: KeyEncoder): Condition | RangeCondition {
  return encodeAt(isRange(condition) ? encodeAt(encodeAt(condition, 5, encode), 4, encode) : condition, 0, encode);
}

/** Encodes one element of a tuple. The tuple is copied if that changes it, because the log may share it. */
function encodeAt<T extends readonly unknown[]>(tuple: T, at: number, encode: KeyEncoder): T {
  const key = encode(tuple[at] as string);
  return key === tuple[at] ? tuple : (tuple.with(at, key) as unknown as T);
}

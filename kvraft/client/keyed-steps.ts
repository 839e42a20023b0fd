// Lets a rule for all writes treat a command on one key and the steps of a transaction alike.

import { stepsIn } from "../command-table.js";
import { OpAt, OpKind, type TransactionStep, type WriteOp } from "../commands.js";

/** A command, or a step of a transaction, that names a key or a prefix. */
export type KeyedStep = Extract<WriteOp | TransactionStep, readonly [kind: number, key: string, ...rest: unknown[]]>;

/** For a transaction, this returns the steps of both branches. A command on a lease has none. */
export function keyedStepsOf(op: WriteOp): readonly KeyedStep[] {
  if (op[0] === OpKind.transaction) {
    // A transaction's commit has one branch, which needs no copy.
    const [, , then, otherwise] = op;
    return otherwise.length === 0 ? then : stepsIn(op);
  }
  return typeof op[OpAt.key] === "string" ? [op as KeyedStep] : [];
}

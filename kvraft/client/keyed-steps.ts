// Lets a rule for all writes treat a command on one key and the steps of a transaction alike.

import { stepsIn } from "../command-table.js";
import { isRefusal, OpAt, OpKind, type TransactionResult } from "../commands.js";
import type { TransactionStep, WriteOp, WriteResult } from "../commands.js";

/** A command, or a step of a transaction, that names a key or a prefix. */
export type KeyedStep = Extract<WriteOp | TransactionStep, readonly [kind: number, key: string, ...rest: unknown[]]>;

const CONDITIONAL_KINDS: readonly number[] = [OpKind.delete, OpKind.deleteRange, OpKind.putIf, OpKind.touch];

/** For a transaction, this returns the steps of both branches. A command on a lease has none. */
export function keyedStepsOf(op: WriteOp): readonly KeyedStep[] {
  if (op[0] === OpKind.transaction) {
    // A transaction's commit has one branch, which needs no copy.
    const [, , then, otherwise] = op;
    return otherwise.length === 0 ? then : stepsIn(op);
  }
  return typeof op[OpAt.key] === "string" ? [op as KeyedStep] : [];
}

/** Returns the steps that have changed the store, as the command's result shows. */
export function effectiveStepsOf(op: WriteOp, result: WriteResult): readonly KeyedStep[] {
  if (isRefusal(result)) return [];
  if (op[0] === OpKind.transaction) {
    const [, , then, otherwise] = op;
    const [isTrue, , effects] = result as TransactionResult;
    return (isTrue ? then : otherwise).filter((step, i) => hasChanged(step, effects[i]));
  }
  // A result is a revision, which is negated if the key was absent, or a revision and an `Effect`.
  const effect = typeof result === "number" ? result : (result as readonly number[]).at(-1);
  return keyedStepsOf(op).filter((step) => hasChanged(step, effect));
}

function hasChanged([kind]: KeyedStep, effect: unknown): boolean {
  const mayDoNothing = CONDITIONAL_KINDS.includes(kind);
  return mayDoNothing ? (effect as number) > 0 : kind !== OpKind.get;
}

// The cluster version from which the releases accepted each command, for logs that are written at an old version.
import { stepsIn } from "../../kvraft/command-table.js";
import { INCREMENT_STEP, IncrementAt, isRange, keepsLease, OpKind, TransactionAt } from "../../kvraft/commands.js";
import { EtcdKind } from "../../kvraft/etcd-commands.js";

/** Below cluster version 6, no list of a transaction was longer. */
export const MAX_SMALL_TRANSACTION_OPS = 1024;

/** Assumes TTLs below 24 days, which is the limit of version 1. */
export function firstVersionOf(op): number {
  switch (op[0]) {
    case OpKind.put:
    case OpKind.putIf:
      if (keepsLease(op)) return 3;
      return op.length > 4 ? 2 : 1;
    case OpKind.increment:
      return op[IncrementAt.ttlMs] === undefined ? 2 : 3;
    case OpKind.touch:
      return 3;
    case INCREMENT_STEP:
      return 5;
    case OpKind.transaction: {
      if (op.slice(1, 4).some((list) => list.length > MAX_SMALL_TRANSACTION_OPS)) return 6;
      const forConditions = op[TransactionAt.conditions].some(isRange) ? 2 : 1;
      return Math.max(forConditions, ...stepsIn(op).map(firstVersionOf));
    }
    default:
      return Object.values(EtcdKind).includes(op[0]) ? 2 : 1;
  }
}

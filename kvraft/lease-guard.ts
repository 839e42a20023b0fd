import type { Caller } from "../labrpc/index.js";
import type { Guard } from "../service/index.js";
import { OpKind, QuestionKind, type Question, type WriteOp } from "./commands.js";
import type { KvStore } from "./kv-store.js";

/** Ending a lease deletes its keys, and keeping it up keeps them: both take the right to write them all. */
export function withLeases(guard: Guard<WriteOp, Question>, store: KvStore): Guard<WriteOp, Question> {
  const ofLease = (caller: Caller, lease: number): string | null => {
    for (const key of store.leases.get(lease)?.keys ?? []) {
      const why = guard.command(caller, [OpKind.delete, key]);
      if (why !== null) return why;
    }
    return null;
  };
  return {
    canJudge: (caller) => guard.canJudge?.(caller) ?? true,
    command: (caller, op) => (op[0] === OpKind.revoke ? ofLease(caller, op[1]) : guard.command(caller, op)),
    question: (caller, question) =>
      question[0] === QuestionKind.keepLease ? ofLease(caller, question[1]) : guard.question(caller, question),
  };
}

// Writes the audit lines for changes of the shard map, and for the steps of the mover. These calls are commands and
// queries of a key/value group, and bypass the node's admin service. So `auditShards` is a middleware that sees each
// request of the group, and its reply.

import { isRefusal, OpKind, TransactionAt, TransactionResultAt, type WriteOp } from "../../../kvraft/internal.js";
import type { SharedStep } from "../../../service/internal.js";
import { describeMapWrite, describeStep, isShardCall, mapWriteOf, Outcome } from "../../../shards/internal.js";
import type { GroupStore, ShardCommand } from "../../../shards/internal.js";
import { clip } from "../../../transport/index.js";
import { withAnswers, type AuditLog } from "./audit-log.js";

const MAX_TEXT_LENGTH = 8192;

export function auditShards(name: string, group: GroupStore, log: AuditLog): SharedStep<unknown, unknown> {
  return (request, next) => {
    const { kind, calls, caller } = request;
    if (caller?.role !== "operator") return next(request);
    const actions = calls.map((call) => {
      if (call === null || !isShardCall(call)) return null;
      return (kind === "write" ? mapWriteOf(call as ShardCommand) : null) ?? describeStep(call);
    });
    return withAnswers(actions, next(request), (action, answer) => {
      const isStep = typeof action === "string";
      const what = clip(isStep ? action : describeMapWrite(action, group), MAX_TEXT_LENGTH);
      const failure = failureOf(isStep ? null : action, answer);
      const text = `${what} (in group ${name})${failure === null ? "" : `: ${failure}`}`;
      // A mover repeats its steps, and a client retries a write that has changed nothing.
      if (!isStep && failure === null) {
        log.record(caller, text);
      } else {
        log.recordOnce(caller, text);
      }
    });
  };
}

/** Returns null if a call has taken effect. `write` is null for the step of a mover. */
function failureOf(write: WriteOp | null, answer: unknown): string | null {
  if (answer === undefined) return "outcome unknown";
  if (typeof answer === "string") return answer === Outcome.done ? null : answer;
  if (write === null || !Array.isArray(answer)) return null;
  if (isRefusal(answer)) return "refused";
  // A `putIf` has taken effect only if the second field of its result is positive.
  const [, effect] = answer as number[];
  const isUnchanged =
    write[0] === OpKind.transaction
      ? answer[TransactionResultAt.isTrue] === false && write[TransactionAt.otherwiseOps].length === 0
      : write[0] === OpKind.putIf && (effect as number) <= 0;
  return isUnchanged ? "comparison failed" : null;
}

// Operators manage shards with commands and queries of a key/value group, and not through the node's admin service. So their audit
// lines are written here, from each request and its reply.

import { OpKind, TransactionAt, TransactionResultAt, type WriteOp } from "../../kvraft/internal.js";
import { makeService, type Caller, type Handler, type Service } from "../../labrpc/internal.js";
import { Method, OkReplyAt, RequestArgsAt, Status, type Reply } from "../../service/internal.js";
import { describeMapWrite, describeStep, isRefusal, mapWriteOf, Outcome } from "../../shards/internal.js";
import { isShardCall, isShardCommand, isShardQuery, MAP_SHARD, RoutedAt, ShardKind } from "../../shards/internal.js";
import type { GroupStore, ShardCommand, ShardQuery } from "../../shards/internal.js";
import { clip } from "../../transport/index.js";
import type { AuditLog } from "./audit-log.js";

const MAX_TEXT_LENGTH = 8192;

/** Wraps the service that the key/value group `name` offers to clients. */
export function auditingShards(inner: Service, name: string, group: GroupStore, log: AuditLog): Service {
  const record = (caller: Caller, call: ShardCommand | ShardQuery, write: WriteOp | null, answer: unknown): void => {
    const what = write === null ? describeStep(call) : describeMapWrite(write, group);
    const failure = failureOf(write, answer);
    const text = `${clip(what as string, MAX_TEXT_LENGTH)} (in group ${name})${failure === null ? "" : `: ${failure}`}`;
    // A mover repeats its steps, and a client retries a write that has changed nothing.
    if (write !== null && failure === null) log.record(caller, text);
    else log.recordOnce(caller, text);
  };
  const audited = (method: string, listAt: number, isValid: (call: unknown) => boolean): Handler => {
    const handler = inner.handlers.get(method) as Handler;
    const writeOf = (call: unknown): WriteOp | null =>
      method === Method.request ? mapWriteOf(call as ShardCommand) : null;
    const isAction = (call: unknown): call is ShardCommand | ShardQuery =>
      mayManageShards(call) && isValid(call) && (writeOf(call) ?? describeStep(call as ShardCommand)) !== null;
    return (args: unknown, caller?: Caller): unknown => {
      const calls: unknown = Array.isArray(args) ? args[listAt] : null;
      if (caller?.role !== "operator" || !Array.isArray(calls) || !calls.some(isAction)) return handler(args, caller);
      return Promise.resolve(handler(args, caller) as Reply).then((reply) => {
        // After any other status, nothing was done.
        if (reply[0] !== Status.ok && reply[0] !== Status.retry && reply[0] !== Status.stopped) return reply;
        const answers = reply[0] === Status.ok ? reply[OkReplyAt.answers] : [];
        for (const [i, call] of calls.entries()) if (isAction(call)) record(caller, call, writeOf(call), answers[i]);
        return reply;
      });
    };
  };
  return makeService(inner.name, {
    ...Object.fromEntries(inner.handlers),
    [Method.request]: audited(Method.request, RequestArgsAt.slots, isShardCommand),
    [Method.ask]: audited(Method.ask, 0, isShardQuery),
  });
}

/** A cheap test that rules out the reads and writes of keys. The call has not been validated. */
function mayManageShards(call: unknown): boolean {
  if (!Array.isArray(call) || typeof call[0] !== "number" || !isShardCall(call)) return false;
  return call[0] !== ShardKind.routed || call[RoutedAt.shard] === MAP_SHARD;
}

/** Returns null if a call has taken effect. `write` is null for the step of a mover. */
function failureOf(write: WriteOp | null, answer: unknown): string | null {
  if (answer === undefined) return "outcome unknown";
  if (typeof answer === "string") return answer === Outcome.done ? null : answer;
  if (write === null || !Array.isArray(answer)) return null;
  if (isRefusal(answer as never)) return "refused";
  const [, effect] = answer as number[];
  const isUnchanged =
    write[0] === OpKind.transaction
      ? answer[TransactionResultAt.isTrue] === false && write[TransactionAt.otherwiseOps].length === 0
      : write[0] === OpKind.putIf && (effect as number) <= 0;
  return isUnchanged ? "comparison failed" : null;
}

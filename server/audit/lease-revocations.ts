// Revoking a lease is an ordinary write, which the audit log leaves out. It is an operator action only if an operator ends the lease
// of another user, so those are recorded here, from each request and its reply.

import { OpKind, RevokeAt, type Int64 } from "../../kvraft/internal.js";
import { makeService, type Caller, type Handler, type Service } from "../../labrpc/internal.js";
import { Method, OkReplyAt, RequestArgsAt, Status, type Reply } from "../../service/internal.js";
import { RoutedAt, ShardKind, type GroupStore, type Routed } from "../../shards/internal.js";
import { quote } from "../../transport/index.js";
import type { AuditLog } from "./audit-log.js";

/** Wraps the service that the key/value group `name` offers to clients. */
export function auditingLeases(inner: Service, name: string, group: GroupStore, log: AuditLog): Service {
  const handler = inner.handlers.get(Method.request) as Handler;
  const request = (args: unknown, caller?: Caller): unknown => {
    const commands: unknown = Array.isArray(args) ? args[RequestArgsAt.slots] : null;
    if (caller?.role !== "operator" || !Array.isArray(commands)) return handler(args, caller);
    // The owners are looked up first, because they end with their leases.
    const actionOf = (command: unknown): string | null => foreignRevocation(command, group, caller);
    if (!commands.some((command) => actionOf(command) !== null)) return handler(args, caller);
    const actions = commands.map(actionOf);
    return Promise.resolve(handler(args, caller) as Reply).then((reply) => {
      // After any other status, nothing was done.
      if (reply[0] !== Status.ok && reply[0] !== Status.retry && reply[0] !== Status.stopped) return reply;
      const answers = reply[0] === Status.ok ? reply[OkReplyAt.answers] : [];
      for (const [i, action] of actions.entries()) {
        if (action === null) continue;
        const answer = answers[i];
        if (answer === undefined) log.recordOnce(caller, `${action} (in group ${name}): outcome unknown`);
        else if (typeof answer === "number" && answer > 0) log.record(caller, `${action} (in group ${name})`);
      }
      return reply;
    });
  };
  return makeService(inner.name, { ...Object.fromEntries(inner.handlers), [Method.request]: request });
}

/** Describes a command if it revokes a lease that the caller does not own. The command has not been validated. */
function foreignRevocation(command: unknown, group: GroupStore, caller: Caller): string | null {
  if (!Array.isArray(command)) return null;
  const routed = command[0] === ShardKind.routed ? (command as unknown as Routed<unknown>) : undefined;
  const op: unknown = routed === undefined ? command : routed[RoutedAt.inner];
  if (!Array.isArray(op) || (op[0] !== OpKind.revoke && op[0] !== OpKind.etcdRevoke)) return null;
  const id: unknown = op[RevokeAt.lease];
  if (!Number.isSafeInteger(id) && typeof id !== "bigint") return null;
  const store = routed === undefined ? group : group.serving(routed[RoutedAt.shard], routed[RoutedAt.epoch]);
  const owner = store?.leases.get(id as Int64)?.owner;
  if (owner === undefined || owner === caller.name) return null;
  return `revoke lease ${String(id)} of ${owner === "" ? "a caller with the nodes' credentials" : `user ${quote(owner)}`}`;
}

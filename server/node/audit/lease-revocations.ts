// Writes an audit line when an operator revokes another user's lease. Any other revocation is an ordinary write, which
// the audit log leaves out. `auditLeases` is a middleware that sees each write request of a group, and its reply.

import { OpKind, RevokeAt, type WriteOp } from "../../../kvraft/internal.js";
import type { Caller } from "../../../labrpc/internal.js";
import type { Step, Write } from "../../../service/internal.js";
import { RoutedAt, ShardKind, type GroupStore, type ShardCommand } from "../../../shards/internal.js";
import { quote } from "../../../transport/index.js";
import { withAnswers, type AuditLog } from "./audit-log.js";

export function auditLeases(name: string, group: GroupStore, log: AuditLog): Step<Write<WriteOp>> {
  return (write, next) => {
    const { calls, caller } = write;
    if (caller?.role !== "operator") return next(write);
    // The owners are looked up first, because a revoked lease no longer has one.
    const actions = calls.map((command) => command && foreignRevocation(command, group, caller));
    return withAnswers(actions, next(write), (action, answer) => {
      if (answer === undefined) {
        log.recordOnce(caller, `${action} (in group ${name}): outcome unknown`);
      } else if (typeof answer === "number" && answer > 0) {
        log.record(caller, `${action} (in group ${name})`);
      }
    });
  };
}

/** Describes a command if it revokes a lease that the caller does not own. */
function foreignRevocation(command: WriteOp | ShardCommand, group: GroupStore, caller: Caller): string | null {
  // In a sharded store, an operation comes wrapped in a `routed` command that names its shard.
  const routed = command[0] === ShardKind.routed ? command : undefined;
  const op = routed?.[RoutedAt.inner] ?? command;
  if (op[0] !== OpKind.revoke && op[0] !== OpKind.etcdRevoke) return null;
  const id = op[RevokeAt.lease];
  const store = routed === undefined ? group : group.serving(routed[RoutedAt.shard], routed[RoutedAt.epoch]);
  const owner = store?.leases.get(id)?.owner;
  if (owner === undefined || owner === caller.name) return null;
  return `revoke lease ${String(id)} of ${owner === "" ? "a caller with the nodes' credentials" : `user ${quote(owner)}`}`;
}

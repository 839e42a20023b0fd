// The replies with which a server turns a request down.

import { EncodeError } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/internal.js";
import { NotLeaderError, type ReplicatedLog } from "../../consensus/index.js";
import type { Slot } from "../entries.js";
import { LeadershipLostError, OverloadedError, StateMachineError, StoppedError } from "../errors.js";
import { Status, type Denial, type Reply } from "../messages.js";
import type { Guard } from "./options.js";
import type { StateMachine } from "../state-machine.js";
import { versionTooLow } from "../versions.js";

/** Returns null if the caller may send all of these commands or queries, and otherwise the reply that refuses them. */
export function authorize<C, Q>(
  server: number,
  guard: Guard<C, Q>,
  caller: Caller,
  list: readonly (Slot<C> | Q)[],
  areCommands: boolean,
): Reply | null {
  const canJudge = areCommands
    ? guard.canJudge?.(caller, list as Slot<C>[])
    : guard.canJudge?.(caller, [], list as Q[]);
  if (canJudge === false) return [Status.retry, server];
  const denials: Denial[] = [];
  for (let index = 0; index < list.length; index++) {
    const what = list[index];
    if (areCommands && what === null) continue;
    const why = areCommands ? guard.command(caller, what as C) : guard.question(caller, what as Q);
    if (why !== null) denials.push([index, why]);
  }
  return denials.length === 0 ? null : [Status.denied, server, denials];
}

/** Returns the reply that refuses the commands which need a higher version than `rules`, or null if there are none. */
export function refuseTooNew<C>(
  server: number,
  machine: Pick<StateMachine<C, unknown>, "minRules" | "followsClusterVersion">,
  rules: number,
  slots: readonly Slot<C>[],
): Reply | null {
  const denials: Denial[] = [];
  for (const [index, slot] of slots.entries()) {
    const needed = slot === null ? 0 : (machine.minRules?.(slot) ?? 0);
    if (needed <= rules) continue;
    denials.push([index, versionTooLow(needed, rules, machine.followsClusterVersion === true), true]);
  }
  return denials.length === 0 ? null : [Status.denied, server, denials];
}

/** Converts an error of the log to a reply. Rethrows any other error. */
export function replyToError(log: ReplicatedLog, error: unknown): Reply {
  if (error instanceof NotLeaderError) return [Status.notLeader, log.id, error.leader];
  if (error instanceof StateMachineError) return [Status.stopped, log.id, error.message, log.status().members];
  if (error instanceof EncodeError) return [Status.refused, log.id, error.message];
  const mayRetry = [OverloadedError, LeadershipLostError, StoppedError];
  if (mayRetry.some((kind) => error instanceof kind)) return [Status.retry, log.id];
  throw error;
}

// The replies with which a server turns a request down.

import { EncodeError, HeapTooSmallError } from "../../runtime/index.js";
import { NotLeaderError, type ReplicatedLog } from "../../consensus/index.js";
import type { Slot } from "../entries.js";
import { LeadershipLostError, OverloadedError, StateMachineError, StoppedError } from "../errors.js";
import { Status, type Denial, type Reply } from "../messages.js";
import type { Guard } from "./options.js";
import type { StateMachine } from "../state-machine.js";
import type { Read, Write } from "./steps.js";
import { CLUSTER_VERSION, FIRST_RULES, versionTooLow } from "../versions.js";

/** Returns null if the caller may send all of these commands or queries, and otherwise the reply that refuses them. */
export function authorize<C, Q>(id: number, guard: Guard<C, Q> | undefined, request: Write<C> | Read<Q>): Reply | null {
  const { kind, calls, caller } = request;
  if (!guard || !caller) return null;
  const canJudge = kind === "write" ? guard.canJudge?.(caller, calls) : guard.canJudge?.(caller, [], calls);
  if (canJudge === false) return [Status.retry, id];
  const denials: Denial[] = [];
  for (let index = 0; index < calls.length; index++) {
    const what = calls[index];
    if (kind === "write" && what === null) continue;
    const why = kind === "write" ? guard.command(caller, what as C) : guard.question(caller, what as Q);
    if (why !== null) denials.push([index, why]);
  }
  return denials.length === 0 ? null : [Status.denied, id, denials];
}

/**
 * Returns the reply that refuses the commands which need a higher version than is in force, or null if there are none.
 */
export function refuseTooNew<C>(
  id: number,
  machine: Pick<StateMachine<C, unknown>, "minRules" | "followsClusterVersion">,
  inForce: number,
  slots: readonly Slot<C>[],
): Reply | null {
  // `rules` is the state machine version in force, and `minRules` returns the version that a command needs.
  const rules = Math.max(inForce, FIRST_RULES);
  if (machine.minRules === undefined || (machine.followsClusterVersion && rules >= CLUSTER_VERSION)) return null;
  const denials: Denial[] = [];
  for (const [index, slot] of slots.entries()) {
    const needed = slot === null ? 0 : (machine.minRules(slot) ?? 0);
    if (needed <= rules) continue;
    // The final `true` makes the client throw a VersionError.
    denials.push([index, versionTooLow(needed, rules, machine.followsClusterVersion === true), true]);
  }
  return denials.length === 0 ? null : [Status.denied, id, denials];
}

/** Converts an error of the log to a reply. Rethrows any other error. */
export function replyToError(log: ReplicatedLog, error: unknown): Reply {
  if (error instanceof NotLeaderError) return [Status.notLeader, log.id, error.leader];
  if (error instanceof StateMachineError || error instanceof HeapTooSmallError)
    return [Status.stopped, log.id, error.message, log.status().members];
  if (error instanceof EncodeError) return [Status.refused, log.id, error.message];
  const mayRetry = [OverloadedError, LeadershipLostError, StoppedError];
  if (mayRetry.some((kind) => error instanceof kind)) return [Status.retry, log.id];
  throw error;
}

// The replies with which a server turns a request down.

import { EncodeError, HeapTooSmallError } from "../../runtime/index.js";
import { NotLeaderError, type ReplicatedLog } from "../../consensus/index.js";
import type { Check, Slot } from "../entries.js";
import { LeadershipLostError, OverloadedError, StateMachineError, StoppedError } from "../errors.js";
import { HANDLER_FAILED, Status, type Denial, type Reply } from "../messages.js";
import type { Guard } from "./options.js";
import type { StateMachine } from "../state-machine.js";
import type { Read, Write } from "./steps.js";
import { FIRST_RULES, versionTooLow } from "../versions.js";

/** An error's text is cut at this length, because a reply may repeat it for each command of its request. */
const MAX_CAUSE_LENGTH = 200;

const INVALID_COMMAND_MESSAGE =
  "malformed request: the service's isCommand has refused this command. Correct the command, or upgrade the nodes " +
  "if it is of a new kind";

/** Denies a call because the user's callback with this `name`, such as `isCommand`, has thrown for it. */
function denialOfThrow(index: number, name: string, cause: unknown): Denial {
  const what = cause instanceof Error ? `${cause.name}: ${cause.message}` : `a ${typeof cause}`;
  // The codec refuses a lone surrogate, which the cut may leave.
  const text = what.slice(0, MAX_CAUSE_LENGTH).replace(/\p{Surrogate}/gu, "");
  return [index, `the service's ${name} threw for this call (${text}); correct the call or ${name}`, HANDLER_FAILED];
}

/**
 * Returns the reply that refuses the commands which `isCommand` does not accept, or null if there are none. The error
 * code is HANDLER_FAILED whether `isCommand` returns false or throws.
 */
export function refuseInvalid(id: number, isCommand: Check, slots: readonly unknown[]): Reply | null {
  const denials: Denial[] = [];
  for (let index = 0; index < slots.length; index++) {
    try {
      if (slots[index] !== null && !isCommand(slots[index])) {
        denials.push([index, INVALID_COMMAND_MESSAGE, HANDLER_FAILED]);
      }
    } catch (cause) {
      denials.push(denialOfThrow(index, "isCommand", cause));
    }
  }
  return denials.length === 0 ? null : [Status.denied, id, denials];
}

/** Returns null if the caller may send all of these commands or queries, and otherwise the reply that refuses them. */
export function authorize<C, Q>(id: number, guard: Guard<C, Q> | undefined, request: Write<C> | Read<Q>): Reply | null {
  const { kind, calls, caller } = request;
  if (!guard || !caller) return null;

  // `isReady` takes the caller, the commands and the queries. A request has only one of the two lists.
  const isReady = kind === "write" ? guard.isReady?.(caller, calls) : guard.isReady?.(caller, [], calls);
  if (isReady === false) return [Status.retry, id];

  const denials: Denial[] = [];
  for (let index = 0; index < calls.length; index++) {
    const what = calls[index];
    if (kind === "write" && what === null) continue;
    try {
      const why = kind === "write" ? guard.command(caller, what as C) : guard.query(caller, what as Q);
      if (why !== null) denials.push([index, why]);
    } catch (cause) {
      denials.push(denialOfThrow(index, "guard", cause));
    }
  }
  return denials.length === 0 ? null : [Status.denied, id, denials];
}

/**
 * Returns the reply that refuses the commands which need a higher state machine version than the one in force, or null
 * if there are none. `machine.minRules` returns the version that a command needs.
 */
export function refuseTooNew<C>(
  id: number,
  machine: Pick<StateMachine<C, unknown>, "minRules">,
  machineVersion: number,
  slots: readonly Slot<C>[],
): Reply | null {
  // A log without a version entry counts as being of the first version.
  const version = Math.max(machineVersion, FIRST_RULES);
  if (machine.minRules === undefined) return null;

  const denials: Denial[] = [];
  for (const [index, slot] of slots.entries()) {
    try {
      const needed = slot === null ? 0 : (machine.minRules(slot) ?? 0);
      if (needed <= version) continue;
      const message = versionTooLow(needed, version);
      denials.push([index, message, /* isVersion */ true]);
    } catch (cause) {
      denials.push(denialOfThrow(index, "minRules", cause));
    }
  }
  return denials.length === 0 ? null : [Status.denied, id, denials];
}

/** Converts an error of the log to a reply. Rethrows any other error. */
export function replyToError(log: ReplicatedLog, error: unknown): Reply {
  if (error instanceof NotLeaderError) return [Status.notLeader, log.id, error.leader];
  if (error instanceof StateMachineError || error instanceof HeapTooSmallError) {
    // With the list of members, the client can tell when a majority has stopped, and give up.
    return [Status.stopped, log.id, error.message, log.status().members];
  }
  if (error instanceof EncodeError) return [Status.refused, log.id, error.message];
  const mayRetry = [OverloadedError, LeadershipLostError, StoppedError];
  if (mayRetry.some((kind) => error instanceof kind)) return [Status.retry, log.id];
  throw error;
}

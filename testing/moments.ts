// Detects the moments at which `cluster.chaos` prefers to crash, pause or cut off a program under test: while a lock is
// held, between a commit or a read and its reply, during the first reads after a start, or between a request to another
// machine and its reply. A request is any write, of HTTP or plain TCP, to a connection that the program has opened.

import { KV_SERVICE } from "../kvraft/internal.js";
import { Method, OkReplyAt, Status, type Reply } from "../service/internal.js";
import type { Diversion, NetMessage } from "../sim/internal.js";
import type { Program } from "./machines.js";

/** The moments at which a fault is most likely to expose a mistake in a program, with their descriptions. */
export const MOMENTS = {
  lock: "while it holds a lock",
  commit: "between a commit and its reply",
  read: "between a read and its reply",
  startup: "during its first reads",
  request: "between a request to another machine and its reply",
} as const;
export type Moment = keyof typeof MOMENTS;

/** A fault that waits for its moment. */
export interface Trigger {
  readonly moment: Moment;
  /** Whether the reply that marks the moment is lost. */
  readonly dropsReply: boolean;
  /** How many such moments pass first. */
  skips: number;
  readonly canHit: (program: Program) => boolean;
  readonly fire: (program: Program) => void;
}

const WRITE = `${KV_SERVICE}.${Method.request}`;
const READ = `${KV_SERVICE}.${Method.ask}`;
const STARTUP_READS = 3;

/** Detects the moments of the programs, and fires the triggers that wait for them. */
export class Moments {
  /**
   * The waiting trigger of each moment. A later one replaces it, so that faults do not pile up while a moment is rare.
   */
  readonly #triggers = new Map<Moment, Trigger>();
  readonly #programsByHost = new Map<string, Program>();
  readonly #seen = new Set<Moment>();

  addProgram(program: Program): void {
    this.#programsByHost.set(program.host.name, program);
    program.calls.onLock = () => void this.#reach("lock", program);
  }

  /** Whether a program of this run has done what leads to the moment. */
  hasSeen(moment: Moment): boolean {
    return this.#seen.has(moment);
  }

  /** Must be called when a program writes to a connection that it has opened to another machine. */
  requested(program: Program): void {
    this.#reach("request", program);
  }

  arm(trigger: Trigger): void {
    this.#triggers.set(trigger.moment, trigger);
  }

  /** Returns whether the trigger was still waiting. */
  disarm(trigger: Trigger): boolean {
    return this.#triggers.get(trigger.moment) === trigger && this.#triggers.delete(trigger.moment);
  }

  /** Must see each message as it is sent. */
  sent(message: NetMessage): Diversion | undefined {
    const program = this.#programsByHost.get(message.to);
    if (program === undefined) return undefined;
    if (message.method === WRITE) {
      this.#seen.add("commit");
    } else if (message.method === READ) {
      this.#seen.add("read");
    }
    const isEarly = program.earlyReads < STARTUP_READS;
    let fired: Trigger | undefined;
    if (message.method === WRITE && this.#triggers.has("commit") && isSuccess(message)) {
      fired = this.#reach("commit", program);
    } else if (message.method === READ && (isEarly || this.#triggers.has("read")) && isSuccess(message)) {
      if (isEarly) {
        program.earlyReads++;
        fired = this.#reach("startup", program);
      }
      fired ??= this.#reach("read", program);
    }
    return fired?.dropsReply ? { drop: true } : undefined;
  }

  #reach(moment: Moment, program: Program): Trigger | undefined {
    this.#seen.add(moment);
    const trigger = this.#triggers.get(moment);
    if (trigger === undefined || !program.machine.isOn || program.machine.isPaused) return undefined;
    if (!trigger.canHit(program) || trigger.skips-- > 0) return undefined;
    this.#triggers.delete(moment);
    trigger.fire(program);
    return trigger;
  }
}

function isSuccess(reply: NetMessage): boolean {
  const body = reply.body() as Reply | undefined;
  // A reply without results only asks the client to send a pipelined request again.
  return body?.[0] === Status.ok && body[OkReplyAt.answers].length > 0;
}

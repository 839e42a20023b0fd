// Runs one server of a student's Raft for the lab tester's rule tests (rule.ts). The test calls the server's handlers
// directly, and decides what becomes of each call that the server makes.

import type { ApplyMsg } from "../../../consensus/index.js";
import { encodeRequest, Server, serve } from "../../../labrpc/internal.js";
import { decode, encode, forkRandom } from "../../../runtime/index.js";
import { Persister } from "../../../storage/contract.js";
import type { Raft } from "../contract.js";
import { type Lab, LabError } from "../lab.js";
import { type Fields, indexOfSnapshot } from "./messages.js";
import { PausableClock } from "./pausable-clock.js";

/** The labs' limit for an election. */
export const ELECTION_LIMIT_MS = 5000;
/** The time that a request travels. Without it, a leader that retries at once would keep the clock from advancing. */
export const LATENCY_MS = 1;
/** The time after which a lost call returns null. */
const LOSS_MS = 50;
const POLL_MS = 5;
/**
 * A correct server makes a few hundred calls in one test case. Beyond BUSY_CALLS, the fraction BUSY_LOSS of them is
 * lost. That breaks a loop of refusals and immediate retries, so that the test can go on and name the rule.
 */
const BUSY_CALLS = 2000;
const BUSY_LOSS = 0.25;
/** Stops a server whose calls multiply. */
const MAX_CALLS = 20_000;

/** A call that a server has made, and whose reply it awaits. */
export interface Outgoing {
  readonly to: number;
  readonly method: string;
  readonly args: Fields;
  readonly atMs: number;
  /** The sender's `getState()` at the time of the call. */
  readonly state: ReturnType<Raft["getState"]>;
  answer(reply: Fields): void;
  lose(): void;
}

export interface ReplicaOptions {
  readonly me: number;
  readonly size: number;
  /** Default: an empty one. */
  readonly persister?: Persister;
  /** Decides about each call to another server. Default: the call is lost. */
  readonly onCall?: (call: Outgoing) => void;
  readonly onApply?: (msg: ApplyMsg) => void;
}

/** One server of the student's Raft from its start to its crash, without a network. */
export class Replica {
  readonly me: number;
  readonly raft: Raft;
  readonly persister: Persister;
  readonly clock: PausableClock;
  /** The index of the snapshot that the service has read from the persister at the start, or 0. */
  readonly restoredIndex: number;
  readonly applied: ApplyMsg[] = [];
  /** A test sets this to act at the very instant of a delivery. */
  onNextApply: (() => void) | undefined;
  isApplyChClosed = false;
  callCount = 0;
  readonly #lab: Lab;
  readonly #server = new Server();
  readonly #onCall: (call: Outgoing) => void;
  /** The number of requests whose handlers are running. */
  #handling = 0;
  #areTimersPaused = false;
  #isKilled = false;
  #isStopped = false;

  constructor(lab: Lab, { me, size, persister = new Persister(), onCall, onApply }: ReplicaOptions) {
    this.me = me;
    this.persister = persister;
    this.clock = new PausableClock(lab.clock);
    this.restoredIndex = indexOfSnapshot(persister.readSnapshot()) ?? 0;
    this.#lab = lab;
    this.#onCall = onCall ?? ((call) => call.lose());
    const peers = Array.from({ length: size }, (_, to) => ({
      call: <Reply>(method: string, args: unknown) => this.#call(to, method, args) as Promise<Reply | null>,
    }));
    const runtime = { clock: this.clock, random: forkRandom(lab.runtime.random, "server") };
    this.raft = lab.subject.make({ peers, me, persister, runtime, onFailure: (error) => lab.fail(error) });
    this.#server.addService(this.raft.service);
    void lab.spawn(async () => {
      for await (const msg of this.raft.applyCh) {
        this.applied.push(msg);
        onApply?.(msg);
        this.onNextApply?.();
      }
      this.isApplyChClosed = true;
    });
  }

  /** The index up to which the service has the state. */
  get appliedIndex(): number {
    return this.applied.at(-1)?.index ?? this.restoredIndex;
  }

  /** From now on its clock runs only while it handles a request, so it answers but starts no election. */
  pauseTimers(): this {
    this.#areTimersPaused = true;
    this.#setClock();
    return this;
  }

  resumeTimers(): void {
    this.#areTimersPaused = false;
    this.#setClock();
  }

  /** Runs a handler. `onReply` is called at the instant at which the reply leaves. Rejects if the handler fails. */
  handle(method: string, args: unknown, onReply?: () => void): Promise<Fields> {
    return new Promise((resolve, reject) => {
      this.#handling++;
      serve(this.#server, method, decode(encode(args)), `S${this.me}`, (reply) => {
        this.#handling--;
        this.#setClock();
        onReply?.();
        if (reply instanceof Uint8Array) {
          resolve(decode(reply) as Fields);
        } else {
          reject(new LabError(reply.message, undefined, { cause: reply }));
        }
      });
      this.#setClock();
    });
  }

  kill(): void {
    if (!this.#isKilled) this.raft.kill();
    this.#isKilled = true;
  }

  /** Kills the server, and silences it even if it ignores that. */
  stop(): void {
    this.#isStopped = true;
    this.kill();
    this.#setClock();
  }

  #setClock(): void {
    const isPaused = this.#isStopped || (this.#areTimersPaused && this.#handling === 0);
    if (!isPaused) {
      this.clock.resume();
    } else if (!this.clock.isPaused) {
      this.clock.pause();
    }
  }

  #call(to: number, method: string, args: unknown): Promise<unknown> {
    const { clock } = this.#lab;
    return new Promise((resolve) => {
      const call = {
        to,
        method,
        args: decode(encodeRequest(method, args)) as Fields,
        atMs: clock.now(),
        answer: resolve,
        lose: () => void clock.setTimeout(() => resolve(null), LOSS_MS),
      };
      // A server may make a call before makeRaft has returned.
      const state = (this.raft as Raft | undefined)?.getState();
      if (++this.callCount > MAX_CALLS) {
        this.#lab.fail(new LabError(`S${this.me} has made more than ${MAX_CALLS} calls`));
      } else if (!this.#isStopped) {
        void this.#lab.spawn(() => this.#send(call, state));
      }
    });
  }

  async #send(call: Omit<Outgoing, "state">, state?: Outgoing["state"]): Promise<void> {
    // The caller finishes its step first, because no crash can interrupt that step.
    await Promise.resolve();
    if (this.callCount > BUSY_CALLS && this.#lab.random.next() < BUSY_LOSS) return call.lose();
    if (call.to !== this.me) return this.#onCall({ ...call, state: state ?? this.raft.getState() });
    await this.#lab.clock.sleep(LATENCY_MS);
    call.answer(await this.handle(call.method, call.args));
  }
}

/**
 * Returns a server with paused timers and an empty log. It seems to have waited long for a leader, so it grants votes
 * even if it implements leader stickiness (§6).
 */
export function newVoter(lab: Lab, options: ReplicaOptions): Replica {
  const voter = new Replica(lab, options).pauseTimers();
  voter.clock.skip(ELECTION_LIMIT_MS);
  return voter;
}

/** Returns the reply of a new voter to a request for a vote or pre-vote. */
export async function askNewVoter(lab: Lab, size: number, call: Outgoing): Promise<Fields> {
  const voter = newVoter(lab, { me: call.to, size });
  const reply = await voter.handle(call.method, call.args);
  voter.stop();
  return reply;
}

/** Waits for `condition` for at most `limitMs`, and returns whether it holds. */
export async function until(lab: Lab, limitMs: number, condition: () => boolean): Promise<boolean> {
  const deadlineMs = lab.clock.now() + limitMs;
  while (!condition()) {
    if (lab.clock.now() >= deadlineMs) return false;
    await lab.sleep(POLL_MS);
  }
  return true;
}

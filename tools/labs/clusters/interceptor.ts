// Part of the lab tester. Gives a directed scenario, which is a test that scripts each step, control over the order of
// events: it delays chosen messages and pauses a server's timers.
//
// Raft's safety must not depend on timing (§5.6), so every correct implementation tolerates both. The interceptor sits
// between the servers and the network, and selects messages only by sender and receiver, never by their names or
// contents.
import type { ClientEnd, Network, ObservedCall } from "../../../labrpc/internal.js";
import { decode, encode, sleepOn, type Clock, type Runtime } from "../../../runtime/index.js";
import type { Journal } from "../journal/journal.js";

/**
 * The fate of a call. With "timeOut" the request is delayed until `release`, as with "holdRequest", but the caller gets
 * null soon, so that even a server with one call in flight per peer goes on.
 */
export type Route = "deliver" | "holdRequest" | "holdReply" | "timeOut";

const TIMEOUT_MS = 20;

interface Held {
  readonly from: number;
  readonly to: number;
  readonly isReply: boolean;
  readonly release: () => void;
}

export class Interceptor {
  /** Decides about each call when it is made. */
  route: (from: number, to: number) => Route = () => "deliver";
  readonly #runtime: Runtime;
  #held: Held[] = [];
  /** The timers that have come due on each paused server. */
  readonly #paused = new Map<number, (() => void)[]>();
  #observer: Journal | null = null;
  /** The call that is being handed to the network, as the observer already knows it. */
  #forwarding: ObservedCall | null = null;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Returns the endpoints and the runtime that server `me` must use. */
  wrap(me: number, ends: readonly ClientEnd[]): { peers: ClientEnd[]; runtime: Runtime } {
    const peers = ends.map((end, to) => ({
      call: <Reply>(method: string, args: unknown) => this.#call(end, me, to, method, args) as Promise<Reply | null>,
    }));
    return { peers, runtime: { clock: this.#clockOf(me), random: this.#runtime.random } };
  }

  /** Reports calls to `observer` as the servers experience them, including the time for which they are held. */
  report(network: Network, observer: Journal): void {
    // Maps the network's object for a call to the one that `#call` has already reported to the observer.
    const known = new WeakMap<ObservedCall, ObservedCall>();
    this.#observer = observer;
    network.observe({
      sent: (call) => void known.set(call, this.#forwarding ?? call),
      arrived: (call) => observer.arrived(known.get(call) ?? call),
      replied: (call, reply) => observer.replied(known.get(call) ?? call, reply),
      lost: (call, why) => observer.lost(known.get(call) ?? call, why),
      answered: (call) => {
        if (!known.has(call)) observer.answered(call);
      },
    });
  }

  /** Lets the held messages of the matching calls go on, the newest first. */
  release(matches: (from: number, to: number, isReply: boolean) => boolean = () => true): void {
    const released = this.#held.filter(({ from, to, isReply }) => matches(from, to, isReply));
    this.#held = this.#held.filter((each) => !released.includes(each));
    for (const { release } of released.toReversed()) release();
  }

  /** Stops the timers of these servers. They still handle messages, and their clocks still advance. */
  pause(...servers: number[]): void {
    if (this.#observer !== null) this.#observer.hasPauses = true;
    for (const server of servers) this.#paused.set(server, this.#paused.get(server) ?? []);
  }

  /** Fires the timers that have come due during the pause. */
  resume(...servers: number[]): void {
    for (const server of servers) {
      for (const fire of this.#paused.get(server) ?? []) this.#runtime.clock.setTimeout(fire, 0);
      this.#paused.delete(server);
    }
  }

  /** Delivers all delayed messages, resumes all timers, and stops interfering. */
  restore(): void {
    this.route = () => "deliver";
    this.release();
    this.resume(...this.#paused.keys());
  }

  async #call(end: ClientEnd, from: number, to: number, method: string, args: unknown): Promise<unknown> {
    const call = { end: { name: `${from}>${to}` }, method, request: encode(args, "args") };
    const route = this.route(from, to);
    const observer = this.#observer;
    const hold = (): Promise<void> =>
      new Promise((release) => this.#held.push({ from, to, isReply: route === "holdReply", release }));
    observer?.sent(call);
    if (route === "timeOut") {
      void hold()
        .then(() => this.#forward(end, call))
        .then((reply) => reply !== null && observer?.lost(call, "the caller has timed out"));
      await this.#runtime.clock.sleep(TIMEOUT_MS);
      return null;
    }
    if (route === "holdRequest") await hold();
    const reply = await this.#forward(end, call);
    if (route === "holdReply") await hold();
    if (reply !== null) observer?.answered(call);
    return reply;
  }

  #forward(end: ClientEnd, call: ObservedCall): Promise<unknown> {
    this.#forwarding = call;
    return end.call(call.method, decode(call.request));
  }

  #clockOf(server: number): Clock {
    const { clock } = this.#runtime;
    const cleared = new WeakSet<object>();
    const setTimeout: Clock["setTimeout"] = (callback, ms) => {
      const fire = (): void => {
        // A timer without delay only defers work, such as a reply.
        const due = ms > 0 ? this.#paused.get(server) : undefined;
        if (due !== undefined) {
          due.push(fire);
        } else if (!cleared.has(handle)) {
          callback();
        }
      };
      const handle = clock.setTimeout(fire, ms);
      return handle;
    };
    const pausable: Clock = {
      now: () => clock.now(),
      sleep: (ms, signal) => sleepOn(pausable, ms, signal),
      setTimeout,
      clearTimeout: (handle) => {
        clock.clearTimeout(handle);
        cleared.add(handle);
      },
    };
    return pausable;
  }
}

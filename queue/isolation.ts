// Gives a suspect (takeover.ts) a *turn*, in which no other task starts. A crash loses the tasks of all queues in a
// process, so all the workers of a Clerk share the turns.

import { getOrMake, withDeadline, type CallOptions, type Clock } from "../runtime/index.js";

/** A suspect starts when the running tasks have ended, or have shown for this long that they are slow. */
const DRAIN_MS = 10_000;

export class Isolation {
  static readonly #byClerk = new WeakMap<object, Isolation>();
  readonly #running = new Set<Promise<void>>();
  /** What to call at the end of the present turn. It is undefined between two turns. */
  afterTurn: Set<() => void> | undefined;

  static of(clerk: object): Isolation {
    return getOrMake(Isolation.#byClerk, clerk, () => new Isolation());
  }

  /** Makes the next turn wait for a task that is no suspect. */
  track(running: Promise<void>): Promise<void> {
    this.#running.add(running);
    return running.finally(() => this.#running.delete(running));
  }

  /** No other turn may be under way. This one lasts until `work` has settled, or until `signal` aborts before it. */
  async takeTurn(clock: Clock, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    const listeners = (this.afterTurn = new Set<() => void>());
    try {
      await settlesWithin(clock, { timeoutMs: DRAIN_MS, signal }, Promise.allSettled(this.#running));
      if (signal.aborted) return;
      this.#running.clear();
      await work();
    } finally {
      this.afterTurn = undefined;
      for (const listener of listeners) listener();
    }
  }
}

export async function settlesWithin(clock: Clock, limits: CallOptions, work: Promise<unknown>): Promise<boolean> {
  const settled = Promise.allSettled([work]).then(() => true);
  return await withDeadline(clock, "work", limits, settled).catch(() => false);
}

// Gives a suspect (takeover.ts) a *turn*, in which no other task starts. A crash loses the tasks of all queues in a
// process, so all the workers of a Clerk share the turns.

import { getOrMake, withDeadline, type CallOptions, type Clock } from "../runtime/index.js";

/** A suspect starts when the running tasks have ended, or have shown for this long that they are slow. */
const DRAIN_MS = 10_000;
/**
 * In the cooldown after a turn, no suspect starts, so that turns in a row starve no other queue. It lasts as long as
 * the turn did, and at most this long.
 */
const MAX_COOLDOWN_MS = 1000;

export class Isolation {
  static readonly #byClerk = new WeakMap<object, Isolation>();
  readonly #running = new Set<Promise<void>>();
  #phase: "turn" | "cooldown" | "open" = "open";
  #listeners = new Set<() => void>();

  static of(clerk: object): Isolation {
    return getOrMake(Isolation.#byClerk, clerk, () => new Isolation());
  }

  admits(isSuspect: boolean): boolean {
    return this.#phase === "open" || (this.#phase === "cooldown" && !isSuspect);
  }

  /** Calls `listener` once, when more tasks are admitted. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  /** Makes the next turn wait for a task. */
  track(running: Promise<void>): Promise<void> {
    this.#running.add(running);
    return running.finally(() => this.#running.delete(running));
  }

  /**
   * Call it only if `admits(true)` holds. The turn lasts until `work` has settled, or until `signal` aborts before it.
   */
  async takeTurn(clock: Clock, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    const startMs = clock.now();
    this.#phase = "turn";
    try {
      await settlesWithin(clock, { timeoutMs: DRAIN_MS, signal }, Promise.allSettled(this.#running));
      if (signal.aborted) return;
      this.#running.clear();
      await work();
    } finally {
      clock.setTimeout(() => this.#enter("open"), Math.min(clock.now() - startMs, MAX_COOLDOWN_MS));
      this.#enter("cooldown");
    }
  }

  #enter(phase: "cooldown" | "open"): void {
    const listeners = this.#listeners;
    this.#phase = phase;
    this.#listeners = new Set();
    for (const listener of listeners) listener();
  }
}

export async function settlesWithin(clock: Clock, limits: CallOptions, work: Promise<unknown>): Promise<boolean> {
  const settled = Promise.allSettled([work]).then(() => true);
  return await withDeadline(clock, "work", limits, settled).catch(() => false);
}

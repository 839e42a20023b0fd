// Gives each suspect (takeover.ts) a *turn*, in which no other task starts. A crash loses the tasks of all queues in a
// process, so all the workers of a Clerk share the turns.

import { getOrMake, withDeadline, type CallOptions, type Clock } from "../runtime/index.js";

/** A turn begins when the running tasks have ended, or have shown for this long that they are slow. */
const DRAIN_MS = 10_000;

export class Isolation {
  static readonly #byClerk = new WeakMap<object, Isolation>();
  readonly #running = new Set<Promise<void>>();
  /** It is undefined while no suspect waits for its turn, or has it. */
  #lastTurn: Promise<void> | undefined;

  static of(clerk: object): Isolation {
    return getOrMake(Isolation.#byClerk, clerk, () => new Isolation());
  }

  /** Runs a task that is no suspect. */
  async runOrdinary(work: () => Promise<void>): Promise<void> {
    while (this.#lastTurn !== undefined) await this.#lastTurn;
    const running = work();
    this.#running.add(running);
    try {
      await running;
    } finally {
      this.#running.delete(running);
    }
  }

  /** The turn lasts until `work` has settled. */
  async takeTurn(clock: Clock, work: () => Promise<void>): Promise<void> {
    const previous = this.#lastTurn;
    let endTurn!: () => void;
    const turn = new Promise<void>((resolve) => (endTurn = resolve));
    this.#lastTurn = turn;
    try {
      await previous;
      await settlesWithin(clock, { timeoutMs: DRAIN_MS }, Promise.allSettled(this.#running));
      this.#running.clear();
      await work();
    } finally {
      if (this.#lastTurn === turn) this.#lastTurn = undefined;
      endTurn();
    }
  }
}

export async function settlesWithin(clock: Clock, limits: CallOptions, work: Promise<unknown>): Promise<boolean> {
  const settled = Promise.allSettled([work]).then(() => true);
  return await withDeadline(clock, "work", limits, settled).catch(() => false);
}

// What a clerk knows about each key for which its transactions wait. load-shedding.ts decides by these statistics.
//
// Transactions take turns on such a key. A *turn* lasts from the end of a transaction's wait to the reply to its
// commit. The key is *overloaded* for a while after a transaction has timed out in its turn.

import { KeyMap } from "../../../../runtime/index.js";

/** The weight of a new sample in the moving averages of a turn's duration. */
const SAMPLE_WEIGHT = 1 / 4;

/** A key for which transactions wait, with an estimate of how long a turn on it takes. */
export class ContendedKey {
  readonly key: string;
  waiters = 0;
  /** When the last turn ended, and so the current one began. */
  turnBeganAt = -Infinity;
  overloadedUntil = -Infinity;
  #meanMs = 0;
  #deviationMs = 0;

  constructor(key: string) {
    this.key = key;
  }

  /** A duration that few turns exceed, estimated like TCP's retransmission timeout. */
  get turnMs(): number {
    return this.#meanMs + 4 * this.#deviationMs;
  }

  addSample(sampleMs: number): void {
    this.#meanMs ||= sampleMs;
    // A single pause, such as an election, must not shed most of the queue.
    const ms = Math.min(sampleMs, 2 * this.turnMs);
    this.#deviationMs += SAMPLE_WEIGHT * (Math.abs(ms - this.#meanMs) - this.#deviationMs);
    this.#meanMs += SAMPLE_WEIGHT * (ms - this.#meanMs);
  }
}

/** The keys for which the transactions of one clerk wait. */
export class ContendedKeys {
  readonly #byKey = new KeyMap<ContendedKey>();
  /**
   * A key is forgotten when its last waiter leaves, except for the most recent overloaded one, which is kept here. If
   * many clerks share the load on a hot key, each has waiters only now and then, and would keep forgetting the
   * overload.
   */
  #lastOverloaded: ContendedKey | undefined;

  join(key: string): ContendedKey {
    const contended = this.#find(key) ?? new ContendedKey(key);
    if (contended.waiters === 0) this.#byKey.set(key, contended);
    contended.waiters++;
    return contended;
  }

  #find(key: string): ContendedKey | undefined {
    const contended = this.#byKey.get(key);
    if (contended !== undefined) return contended;
    return this.#lastOverloaded?.key === key ? this.#lastOverloaded : undefined;
  }

  leave(contended: ContendedKey, now: number): void {
    contended.waiters--;
    if (contended.waiters > 0) return;

    this.#byKey.delete(contended.key);
    if (now < contended.overloadedUntil) this.#lastOverloaded = contended;
  }
}

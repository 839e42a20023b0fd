// Runs callbacks one at a time, and lets the microtasks of each finish before the next one starts.

import { callbackify } from "node:util";

import * as Internal from "./internal-keys.js";
import { isNextTickFaked } from "./fake-timers.js";
import { Queue } from "./queue.js";
import type { Clock } from "./types.js";

/**
 * Calls `fn` once no microtask is left, and after the callbacks that this clock was given earlier. No time passes
 * meanwhile. A virtual clock uses a timer for that, because all promises settle between two of its timers.
 */
export function afterMicrotasks(clock: Clock, fn: () => void): void {
  if (clock[Internal.afterMicrotasks] === undefined) clock.setTimeout(fn, 0);
  else clock[Internal.afterMicrotasks](fn);
}

/** Implements `afterMicrotasks` for the real clock, whose timers would wait for a millisecond. */
export class NextTickQueue {
  readonly #callbacks = new Queue<() => void>();
  readonly #immediate: (fn: () => void) => void;
  /** Calls back through Node's own `process.nextTick`, which Jest does not replace. */
  readonly #nextTick = callbackify(() => Promise.resolve());

  /** `immediate` is a `setImmediate` that fake timers do not affect. */
  constructor(immediate: (fn: () => void) => void) {
    this.#immediate = immediate;
  }

  push(fn: () => void): void {
    this.#callbacks.push(fn);
    if (this.#callbacks.length === 1) this.#schedule();
  }

  /** Sinon replaces even Node's own `nextTick`, so a real immediate backs up a faked one. */
  #schedule(): void {
    if (!isNextTickFaked()) return this.#nextTick(this.#runFirst);
    let hasRun = false;
    const runOnce = (): void => {
      if (hasRun) return;
      hasRun = true;
      this.#runFirst();
    };
    this.#nextTick(runOnce);
    this.#immediate(runOnce);
  }

  readonly #runFirst = (): void => {
    const fn = this.#callbacks.shift() as () => void;
    if (this.#callbacks.length > 0) this.#schedule();
    fn();
  };
}

// Runs callbacks one at a time, and lets the microtasks of each finish before the next one starts.

import { callbackify } from "node:util";

import * as Internal from "../internal-keys.js";
import { isNextTickFaked } from "./fake-timers.js";
import { MICROTASK } from "./microtask.js";
import { Queue } from "../collections/queue.js";
import { realImmediate } from "../real.js";
import type { Clock } from "../types.js";

/**
 * Each clock has its own queue, so that a test which fakes `process.nextTick` cannot stall the stores of other tests.
 */
const queues = new WeakMap<Clock, NextTickQueue>();

/**
 * Calls `fn` once no microtask is left, and after the callbacks that this clock was given earlier. No time passes
 * meanwhile. The default uses no timer, because a program's own clock may fire its timers late or never.
 */
export function afterMicrotasks(clock: Clock, fn: () => void): void {
  if (clock[Internal.afterMicrotasks] !== undefined) return clock[Internal.afterMicrotasks](fn);
  let queue = queues.get(clock);
  if (queue === undefined) queues.set(clock, (queue = new NextTickQueue()));
  queue.push(fn);
}

/** Runs each callback in a `process.nextTick` of its own. */
class NextTickQueue {
  readonly #callbacks = new Queue<() => void>();
  /** Calls back through Node's own `process.nextTick`, which Jest does not replace. */
  readonly #nextTick = callbackify(() => MICROTASK);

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
    realImmediate(runOnce);
  }

  readonly #runFirst = (): void => {
    const fn = this.#callbacks.shift() as () => void;
    if (this.#callbacks.length > 0) this.#schedule();
    fn();
  };
}

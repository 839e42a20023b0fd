// Makes a test runner stop at the moments that a program can observe, while a test advances its fake timers. For
// example, if a call times out in 5 s and the test advances by an hour, the runner stops after 5 s. The clock of an
// in-memory store (following-clock.ts) has one alarm, which is the only fake timer that it sets.

import { MAX_TIMEOUT_MS, type FakeTimers } from "./fake-timers.js";

export class Alarm {
  /** Each function returns a time on the store's clock at which the runner must stop, such as a call's deadline. */
  readonly stops = new Set<() => number>();
  readonly #onRing: () => void;
  /** Clears the fake timer. It is undefined if none is set. */
  #clearTimer: (() => void) | undefined;
  /** The identity of the fake timers on which the alarm may be set. Other fake timers may belong to another test. */
  #allowedTimers: unknown;

  constructor(onRing: () => void) {
    this.#onRing = onRing;
  }

  isAllowedOn(timers: FakeTimers): boolean {
    return this.#allowedTimers === timers.identity;
  }

  allowOn(timers: FakeTimers): void {
    this.#allowedTimers = timers.identity;
  }

  /** Sets a fake timer for the earliest stop after `nowMs`, if that is allowed. Call `clear` first. */
  set(timers: FakeTimers, nowMs: number): void {
    if (!this.isAllowedOn(timers)) return;

    let waitMs = Infinity;
    for (const timeOf of this.stops) {
      const leftMs = timeOf() - nowMs;
      if (leftMs > 0) waitMs = Math.min(waitMs, leftMs);
    }
    if (waitMs === Infinity) return;

    const ring = (): void => {
      // A timer that was forgotten may still fire, after a newer one has been set.
      const isCurrent = this.#clearTimer === clearTimer;
      if (isCurrent) this.forget();
      this.#onRing();
    };
    const clearTimer = timers.setTimer(ring, Math.min(Math.ceil(waitMs), MAX_TIMEOUT_MS));
    this.#clearTimer = clearTimer;
  }

  clear(): void {
    this.#clearTimer?.();
    this.forget();
  }

  /** Drops the fake timer without clearing it. */
  forget(): void {
    this.#clearTimer = undefined;
  }
}

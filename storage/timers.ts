// The timers of storage.ts: one kind acts after an idle period, as to seal the log, and the other paces the retries on
// a full disk.

import type { Clock, TimerHandle } from "../runtime/index.js";

/**
 * Calls `onIdle` once `touch` has not been called for `idleMs`. A busy log costs one timer per period, not one per
 * write.
 */
export class IdleTimer {
  readonly #clock: Clock;
  readonly #idleMs: number;
  readonly #onIdle: () => void;
  #timer: TimerHandle | undefined;
  #touchedMs = 0;
  #isStopped = false;

  constructor(clock: Clock, idleMs: number, onIdle: () => void) {
    this.#clock = clock;
    this.#idleMs = idleMs;
    this.#onIdle = onIdle;
  }

  touch(): void {
    this.#touchedMs = this.#clock.now();
    if (this.#timer === undefined && !this.#isStopped) this.#wait(this.#idleMs);
  }

  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
  }

  #wait(ms: number): void {
    this.#timer = this.#clock.setTimeout(() => {
      this.#timer = undefined;
      const leftMs = this.#touchedMs + this.#idleMs - this.#clock.now();
      if (leftMs >= 1) {
        this.#wait(leftMs);
      } else {
        this.#onIdle();
      }
    }, ms);
  }
}

/** Sleeps from which `endAll` wakes all callers early. */
export class Pauses {
  readonly #clock: Clock;
  readonly #ends = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isWaiting(): boolean {
    return this.#ends.size > 0;
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#clock.clearTimeout(timer);
        this.#ends.delete(end);
        resolve();
      };
      const timer = this.#clock.setTimeout(end, ms);
      this.#ends.add(end);
    });
  }

  endAll(): void {
    for (const end of [...this.#ends]) end();
  }
}

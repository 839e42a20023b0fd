// Sealing: a bad record counts as damage only if a later record proves that it was durable (format.ts). So an empty record follows
// the last one soon after the log goes idle. Every release reads it as a record without changes.

import type { Clock, TimerHandle } from "../runtime/index.js";

/** Calls `onIdle` once `touch` has not been called for `idleMs`. A busy log costs one timer per period, not one per write. */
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
      if (leftMs >= 1) this.#wait(leftMs);
      else this.#onIdle();
    }, ms);
  }
}

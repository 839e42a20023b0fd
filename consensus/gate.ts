import { Queue, type Clock, type TimerHandle } from "../runtime/index.js";

/**
 * A closed gate checks its condition this often. Polling is simpler than subscribing to each event that may make room.
 */
const POLL_MS = 5;

/** Backpressure: queues work that would add to a replicated log, in FIFO order, while that log is full. */
export class Gate {
  readonly #clock: Clock;
  readonly #isFull: () => boolean;
  readonly #waiting = new Queue<() => void>();
  #timer: TimerHandle | null = null;

  constructor(clock: Clock, isFull: () => boolean) {
    this.#clock = clock;
    this.#isFull = isFull;
  }

  /** Whether new work may run at once. */
  get isOpen(): boolean {
    return this.#waiting.length === 0 && !this.#isFull();
  }

  /**
   * Queues `work`, and runs it once the log has room. The gate checks for room before each piece of work, so `work`
   * must add to the log synchronously.
   */
  hold<T>(work: () => T | Promise<T>): Promise<T> {
    this.#timer ??= this.#clock.setTimeout(this.#poll, POLL_MS);
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /**
   * Runs all waiting work now, even if the log is full. Call it when the server has stopped: each piece of work then
   * notices the stop and gives up, so that no promise stays pending.
   */
  flush(): void {
    if (this.#timer !== null) this.#clock.clearTimeout(this.#timer);
    this.#timer = null;
    while (this.#waiting.length > 0) this.#waiting.shift()?.();
  }

  readonly #poll = (): void => {
    this.#timer = null;
    while (this.#waiting.length > 0 && !this.#isFull()) this.#waiting.shift()?.();
    if (this.#waiting.length > 0) this.#timer ??= this.#clock.setTimeout(this.#poll, POLL_MS);
  };
}

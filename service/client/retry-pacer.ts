import { Queue, type Clock, type TimerHandle } from "../../runtime/index.js";

const INTERVAL_MS = 25;
/** The bounds on the number of long polls that may be retried in one pacing interval. */
const MIN_WINDOW = 8;
const MAX_WINDOW = 256;

/**
 * Slow start for the retries of a client's long polls. Thousands fail together when a leader goes, and if each searched
 * for the next one by itself, they would take all of the client's CPU time. The window doubles after each interval
 * without a failure.
 */
export class RetryPacer {
  readonly #clock: Clock;
  readonly #waiting = new Queue<() => void>();
  /** The window: how many of the waiting long polls are released when the next interval begins. */
  #releasePerInterval = MIN_WINDOW;
  /** How many long polls that fail during this interval may still be retried at once, without joining the queue. */
  #immediateRetriesLeft = MIN_WINDOW;
  #timer: TimerHandle | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Call this for each failed long poll. The failure shrinks the window to its minimum. Returns null if it may be
   * retried now, and otherwise a promise that resolves when it may.
   */
  admit(): Promise<void> | null {
    this.#releasePerInterval = MIN_WINDOW;
    this.#timer ??= this.#clock.setTimeout(this.#nextInterval, INTERVAL_MS);
    if (this.#immediateRetriesLeft === 0) return new Promise((resolve) => this.#waiting.push(resolve));
    this.#immediateRetriesLeft--;
    return null;
  }

  close(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  readonly #nextInterval = (): void => {
    const count = Math.min(this.#releasePerInterval, this.#waiting.length);
    for (let i = 0; i < count; i++) this.#waiting.shift()?.();

    // `#immediateRetriesLeft` is used only after a new failure, and a failure shrinks the window to its minimum.
    this.#immediateRetriesLeft = Math.max(MIN_WINDOW - count, 0);
    this.#releasePerInterval = Math.min(2 * this.#releasePerInterval, MAX_WINDOW);
    this.#timer = count === 0 ? undefined : this.#clock.setTimeout(this.#nextInterval, INTERVAL_MS);
  };
}

import { Queue, TimeSlicer, turnsOf, type Clock, type TimerHandle } from "../../../runtime/index.js";

/** How often the first waiting client checks whether a session has become idle. */
const POLL_INTERVAL_MS = 250;
/** The most clients that are woken in one tick of the event loop. */
export const WAKE_SLICE = 256;

/**
 * The leader's queue of clients that wait for a session while all are in use. It has one timer, however many wait.
 *
 * Busy clients would keep their sessions forever. So for each client that waits, the leader asks another client, in the
 * reply to a write, to release its session (registrar.ts).
 */
export class SessionQueue {
  readonly #clock: Clock;
  /**
   * Waiting clients that were woken but found no free session. They keep their place before all others. It is a stack,
   * because the client that was woken last was at the very front, and returns there.
   */
  readonly #front: (() => void)[] = [];
  readonly #waiting = new Queue<() => void>();
  /** Waiting clients that `wakeAll` has yet to wake. It wakes only a limited number per tick. */
  readonly #toWake = new Queue<() => void>();
  /** How many clients should be asked to release their sessions. */
  #releasesWanted = 0;
  #pollTimer: TimerHandle | undefined;
  readonly #slicer: TimeSlicer;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#slicer = new TimeSlicer(WAKE_SLICE, turnsOf(clock));
  }

  get isEmpty(): boolean {
    return this.#queuedCount + this.#toWake.length === 0;
  }

  /** The number of waiting clients, without those that `wakeAll` is about to wake. */
  get #queuedCount(): number {
    return this.#front.length + this.#waiting.length;
  }

  /**
   * Resolves when a session has ended, or when it is time to check for an idle one. `goesFirst` puts the client at the
   * front.
   */
  wait(goesFirst: boolean): Promise<void> {
    return new Promise((resolve) => {
      (goesFirst ? this.#front : this.#waiting).push(resolve);
      this.#releasesWanted = Math.min(this.#releasesWanted + 1, this.#queuedCount);
      this.#updateTimer();
    });
  }

  /** Wakes the first client that waits for a session, because one may be free. */
  wakeNext(): void {
    this.#takeFirst()?.();
    this.#updateTimer();
  }

  /** Wakes all clients that wait for a session, because leadership may have changed. */
  wakeAll(): void {
    this.#releasesWanted = 0;
    while (this.#queuedCount > 0) this.#toWake.push(this.#takeFirst() as () => void);
    this.#updateTimer();

    // If an earlier call is still waking clients, its next slice is already scheduled, and wakes these too.
    if (this.#slicer.isWaiting(this.#wakeSlice)) return;
    // Otherwise begin now, with a full allowance of `WAKE_SLICE` clients.
    this.#slicer.renew();
    this.#wakeSlice();
  }

  /** Returns whether a client should be asked to release its session. It returns true once for each waiting client. */
  takeReleaseRequest(): boolean {
    if (this.#releasesWanted === 0) return false;
    this.#releasesWanted--;
    return true;
  }

  #takeFirst(): (() => void) | undefined {
    return this.#front.pop() ?? this.#waiting.shift();
  }

  #updateTimer(): void {
    if (this.#queuedCount > 0) {
      this.#pollTimer ??= this.#clock.setTimeout(this.#poll, POLL_INTERVAL_MS);
    } else if (this.#pollTimer !== undefined) {
      this.#clock.clearTimeout(this.#pollTimer);
      this.#pollTimer = undefined;
    }
  }

  readonly #poll = (): void => {
    this.#pollTimer = undefined;
    this.wakeNext();
  };

  /** Wakes up to `WAKE_SLICE` clients. Then `admit` returns false, and schedules this function for a later tick. */
  readonly #wakeSlice = (): void => {
    while (this.#toWake.length > 0 && this.#slicer.admit(this.#wakeSlice)) this.#toWake.shift()?.();
  };
}

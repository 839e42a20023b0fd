// Holds the clients' long polls for the member list (members.ts) until the list changes. Each poll names the digest, a
// checksum, of the list that its client has.

import { onAbort, type Clock, type TimerHandle } from "../../runtime/index.js";

/**
 * A change answers this many polls at a time, with a pause in between, so that thousands of clients cannot delay
 * heartbeats.
 */
const BATCH = 256;
const PAUSE_MS = 20;

interface Subject {
  digest(): number;
  /** Calls `listener` when the digest may have changed. Returns the function that unsubscribes it. */
  onChange(listener: () => void): (() => void) | undefined;
}

interface Parked {
  readonly digest: number;
  readonly timer: TimerHandle;
  readonly answer: () => void;
}

/**
 * The long polls that wait for a digest to change. They share one subscription, so an event computes the digest only
 * once.
 */
export class ParkedPolls {
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  readonly #subject: Subject;
  readonly #polls = new Set<Parked>();
  #unsubscribe: (() => void) | undefined;
  #pause: TimerHandle | undefined;

  constructor(clock: Clock, signal: AbortSignal, subject: Subject) {
    this.#clock = clock;
    this.#signal = signal;
    this.#subject = subject;
  }

  /** Calls `answer` once: when the digest differs from this one, after `holdMs`, or when the signal aborts. */
  add(digest: number, holdMs: number, answer: () => void): void {
    if (this.#polls.size === 0) this.#subscribe();
    const poll: Parked = { digest, answer, timer: this.#clock.setTimeout(() => this.#end(poll), holdMs) };
    this.#polls.add(poll);
  }

  #subscribe(): void {
    const ignoreChanges = this.#subject.onChange(() => this.#endOutdated());
    const ignoreSignal = onAbort(this.#signal, () => {
      for (const poll of this.#polls) this.#end(poll);
    });
    this.#unsubscribe = () => {
      ignoreChanges?.();
      ignoreSignal();
      this.#cancelPause();
    };
  }

  #endOutdated(): void {
    this.#cancelPause();
    const digest = this.#subject.digest();
    const outdated = [...this.#polls].filter((poll) => poll.digest !== digest);
    for (const poll of outdated.slice(0, BATCH)) this.#end(poll);
    if (outdated.length > BATCH) this.#pause = this.#clock.setTimeout(() => this.#endOutdated(), PAUSE_MS);
  }

  #cancelPause(): void {
    if (this.#pause !== undefined) this.#clock.clearTimeout(this.#pause);
    this.#pause = undefined;
  }

  #end(poll: Parked): void {
    this.#clock.clearTimeout(poll.timer);
    this.#polls.delete(poll);
    if (this.#polls.size === 0) this.#unsubscribe?.();
    poll.answer();
  }
}

// Lets the lab tester's rule tests (rule.ts) stop a server's timers, so that it starts no election.

import { sleepOn, type Clock, type TimerHandle } from "../../../runtime/index.js";

interface Timer {
  readonly callback: () => void;
  readonly dueMs: number;
  /** The timer on the base clock. It is cleared during a pause. */
  armed?: TimerHandle;
}

/**
 * The clock of one server, which starts at 0. While it is paused, its time stands still and none of its timers fires.
 */
export class PausableClock implements Clock {
  readonly #base: Clock;
  readonly #timers = new Set<Timer>();
  #pausedAtMs: number | null = null;
  /** The time on the base clock that this one has missed: before its start, and in earlier pauses. */
  #missedMs: number;
  #skippedMs = 0;

  constructor(base: Clock) {
    this.#base = base;
    this.#missedMs = base.now();
  }

  get isPaused(): boolean {
    return this.#pausedAtMs !== null;
  }

  now(): number {
    return this.#runningMs() + this.#skippedMs;
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }

  setTimeout(callback: () => void, ms: number): TimerHandle {
    const timer = { callback, dueMs: this.#runningMs() + ms };
    this.#timers.add(timer);
    if (!this.isPaused) this.#arm(timer, ms);
    return timer;
  }

  clearTimeout(handle: TimerHandle): void {
    if (this.#timers.delete(handle as Timer)) this.#disarm(handle as Timer);
  }

  pause(): void {
    this.#pausedAtMs ??= this.#base.now();
    for (const timer of this.#timers) this.#disarm(timer);
  }

  resume(): void {
    if (this.#pausedAtMs === null) return;
    this.#missedMs += this.#base.now() - this.#pausedAtMs;
    this.#pausedAtMs = null;
    for (const timer of this.#timers) this.#arm(timer, Math.max(0, timer.dueMs - this.#runningMs()));
  }

  /** Advances `now()` without bringing any timer closer. */
  skip(ms: number): void {
    this.#skippedMs += ms;
  }

  #runningMs(): number {
    return (this.#pausedAtMs ?? this.#base.now()) - this.#missedMs;
  }

  #arm(timer: Timer, ms: number): void {
    timer.armed = this.#base.setTimeout(() => {
      this.#timers.delete(timer);
      timer.callback();
    }, ms);
  }

  #disarm({ armed }: Timer): void {
    if (armed !== undefined) this.#base.clearTimeout(armed);
  }
}

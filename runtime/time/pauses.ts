// Detects pauses of this process, so that a client's deadline does not blame them on the server. A process pauses
// while its event loop is blocked, and while it is frozen, as a serverless function is between two requests.
//
// The detector has no timer of its own. It watches those that its users set anyway, and takes an overdue timer for a
// pause. A client that is connecting always has a timer: for its handshake, or for its next attempt.
//
// The detector wraps a base clock, and offers two clocks in its place: `clock` shows the same time, and `runningClock`
// leaves out the pauses.

import * as Internal from "../internal-keys.js";
import { sleepOn } from "./clocks.js";
import type { Clock, TimerHandle } from "../types.js";

/** A timer that is overdue by no more than this shows only a busy process. */
const MAX_LATENESS_MS = 100;
/**
 * After the process was last seen, it is assumed to have run for at least this long, unless a timer was due sooner.
 * Otherwise all the time of a process that is always late would count as paused, and its calls would never time out.
 */
const MIN_PROGRESS_MS = 50;
const MAX_KEPT_PAUSES = 256;

interface WatchedTimer {
  readonly dueMs: number;
  readonly handle: TimerHandle;
}

const detectors = new WeakMap<Clock, PauseDetector>();

/** Returns the detector that all users of `clock` share. */
export function pausesOf(clock: Clock): PauseDetector {
  let detector = detectors.get(clock);
  if (detector === undefined) {
    detector = new PauseDetector(clock);
    detectors.set(clock, detector);
  }
  return detector;
}

export class PauseDetector {
  /** A clock with the same time and timers as the base clock. The detector watches its timers. */
  readonly clock: Clock;
  /** A clock that stands still during pauses. */
  readonly runningClock: Clock = {
    now: () => {
      this.#observe();
      return this.#seenAtMs - this.#pausedMs;
    },
    setTimeout: (fn, ms) => this.afterRunning(ms, fn),
    clearTimeout: (cancel) => (cancel as () => void)(),
    sleep: (ms, signal) => sleepOn(this.runningClock, ms, signal),
  };
  readonly #baseClock: Clock;
  readonly #timers = new Set<WatchedTimer>();
  readonly #pauses: { readonly fromMs: number; readonly toMs: number }[] = [];
  /** The length of all pauses so far. */
  #pausedMs = 0;
  /** When the process was last seen running. */
  #seenAtMs: number;

  constructor(base: Clock) {
    this.#baseClock = base;
    this.#seenAtMs = base.now();
    const fake = base[Internal.fake];
    this.clock = {
      now: () => base.now(),
      setTimeout: (fn, ms) => this.#watch(fn, ms),
      clearTimeout: (timer) => {
        this.#timers.delete(timer as WatchedTimer);
        base.clearTimeout((timer as WatchedTimer).handle);
      },
      sleep: (ms, signal) => sleepOn(this.clock, ms, signal),
      ...(fake && { [Internal.fake]: fake }),
    };
  }

  /** Returns for how many milliseconds the process has been paused since the clock's time `atMs`. */
  pausedSince(atMs: number): number {
    this.#observe();
    return this.#pauses.reduce((sum, { fromMs, toMs }) => sum + Math.max(0, toMs - Math.max(fromMs, atMs)), 0);
  }

  /** Calls `fn` once the process has run for `ms`. Returns the function that cancels the call. */
  afterRunning(ms: number, fn: () => void): () => void {
    const beganAtMs = this.#baseClock.now();
    const onTimer = (): void => {
      const pausedMs = this.pausedSince(beganAtMs);
      const deadlineMs = beganAtMs + pausedMs + ms;
      // `pausedSince` has just read the clock into `#seenAtMs`.
      const leftMs = Math.floor(deadlineMs - this.#seenAtMs);
      // Without a pause the wait is over: a real timer may fire a millisecond early, which is not worth a second timer.
      if (pausedMs > 0 && leftMs > 0) {
        timer = this.#watch(onTimer, leftMs);
      } else {
        fn();
      }
    };
    let timer = this.#watch(onTimer, ms);
    return () => this.clock.clearTimeout(timer);
  }

  #watch(fn: () => void, ms: number): WatchedTimer {
    this.#observe();
    const fire = (): void => {
      this.#observe();
      this.#timers.delete(timer);
      fn();
    };
    const timer = { dueMs: this.#seenAtMs + ms, handle: this.#baseClock.setTimeout(fire, ms) };
    this.#timers.add(timer);
    return timer;
  }

  /** Records a pause if a timer is overdue. The timer need not have fired, because other code may run before it. */
  #observe(): void {
    const lastSeenMs = this.#seenAtMs;
    const nowMs = this.#baseClock.now();
    this.#seenAtMs = nowMs;
    if (nowMs - lastSeenMs <= MAX_LATENESS_MS) return;

    let earliestDueMs = nowMs;
    for (const timer of this.#timers) earliestDueMs = Math.min(earliestDueMs, timer.dueMs);
    // Lateness from before `lastSeenMs` has been handled already, so it does not count.
    const dueMs = Math.max(earliestDueMs, lastSeenMs);
    const lateMs = nowMs - dueMs;
    if (lateMs <= MAX_LATENESS_MS) return;

    //   lastSeenMs           fromMs            dueMs             nowMs
    //       |---- running ----|---- assumed ----|---- lateMs ----|
    //
    // The process was certainly paused from `dueMs` on, but the pause began at an unknown time before. The assumed part
    // is at most as long as the certain one, so that a long timer which is a little late makes only a short pause.
    const ranUntilMs = Math.min(lastSeenMs + MIN_PROGRESS_MS, dueMs);
    const fromMs = Math.max(ranUntilMs, dueMs - lateMs);

    this.#pausedMs += nowMs - fromMs;
    this.#pauses.push({ fromMs, toMs: nowMs });
    if (this.#pauses.length > MAX_KEPT_PAUSES) this.#pauses.shift();
  }
}

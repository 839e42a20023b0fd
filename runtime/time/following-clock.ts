// The clock of an in-memory store, as tests open one. It shows real time, or the time of a test runner's fake timers
// while those are on. So a test can advance its fake timers by an hour, and see a key with that TTL expire.
//
// The store's own timers never become fake ones, because a month of heartbeats would take hours, and a fake timer that
// is dropped would hang the store. Instead the clock reads the fake time and follows it. A timer of the store fires
// once the clock has passed its due time, or once its delay has really passed.
//
// A *skip* is a jump of this clock, after the test has advanced the fake time.
//
// After a skip the store *settles*, which means that it catches up in this order:
// 1. It finishes the work in progress.
// 2. It renews its leases.
// 3. It fires each overdue timer once, and finishes the resulting work.
// 4. It lets in the calls that the test has made since the skip, which have waited at a gate (call-gate.ts).
// All of that happens within one macrotask, which is what a test runner grants between two fake timers.
//
// Once the store has settled, the clock sets its only fake timer, the *alarm* (alarm.ts). That is due at the next
// moment that the program can observe, such as a call's deadline, so that the test runner stops there.

import * as Internal from "../internal-keys.js";
import { afterMicrotasks } from "./after-microtasks.js";
import { Alarm } from "./alarm.js";
import { CallGate } from "./call-gate.js";
import { sleepOn } from "./clocks.js";
import { fakeTimers, type FakeTimers } from "./fake-timers.js";
import { realImmediate, realRuntime, realTimeOfDay } from "../real.js";
import type { Clock, FakeTime, Runtime, TimerHandle } from "../types.js";

// Settling runs in microtasks, so it holds up real timers and I/O. Two limits bound that.
/** Limits a series of settlings, as when a program calls the store in a loop. The next one then waits for a turn. */
const MAX_BLOCKING_MS = 50;
/** Limits a single settling, as when a job has years to catch up on. Calls and I/O then stop waiting for its end. */
const MAX_SETTLING_MS = 3000;

/** A timer of the store. `at` is its due time on this clock, and `real` the real timer that runs for its delay. */
interface Timer {
  readonly fn: () => void;
  at: number;
  real: TimerHandle;
}

class FollowingClock implements Clock, FakeTime {
  readonly [Internal.fake]: FakeTime = this;
  readonly realClock: Clock;
  readonly #atRealTurnEnd: (fn: () => void) => void;
  readonly #timers = new Set<Timer>();
  readonly #alarm = new Alarm(() => this.#followFakeTime());
  readonly #gate = new CallGate();

  // The time.
  /** The fake timers whose time this clock shows, or null while it shows real time. */
  #followed: FakeTimers | null = null;
  #hasFollowed = false;
  /** The last reading of the fake time, and this clock's time at that reading. */
  #fakeMs = 0;
  #nowMs = 0;
  /** How far this clock is ahead of the real one, while no fake timers are on. */
  #aheadMs = 0;

  // The work that is left before the store has settled.
  /** The number of callbacks that wait for the microtasks to finish. */
  #waitingCallbacks = 0;
  /** The callbacks that were passed to `atTickEnd`, and have not run yet. */
  #turnEndCallbacks: (() => void)[] = [];
  readonly #skipListeners = new Set<() => void>();
  /** Whether there was a skip of which the skip listeners have not been told yet. */
  #hasUnreportedSkip = false;

  // The progress of settling.
  #isSettling = false;
  /** The real time at which the store began to settle. */
  #settlingSince = 0;
  /** The real time since which the event loop has not turned, if the store has worked since then. */
  #blockingSince: number | undefined;

  constructor(real: Runtime) {
    this.realClock = real.clock;
    this.#atRealTurnEnd = (fn) => real.atTickEnd?.(fn);
  }

  hasEverFollowed(): boolean {
    this.#followFakeTime();
    return this.#hasFollowed;
  }

  now(): number {
    this.#followFakeTime();
    return this.#followed === null ? this.realClock.now() + this.#aheadMs : this.#nowMs;
  }

  setTimeout(fn: () => void, ms: number): TimerHandle {
    const timer: Timer = {
      fn,
      at: this.now() + ms,
      real: this.realClock.setTimeout(() => this.#onRealTimer(timer), ms),
    };
    this.#timers.add(timer);
    // Under fake timers, only settling fires timers and moves the alarm, and the new timer may be due already.
    if (this.#followed !== null) this.#settle();
    return timer;
  }

  clearTimeout(handle: TimerHandle): void {
    if (this.#timers.delete(handle as Timer)) this.realClock.clearTimeout((handle as Timer).real);
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }

  atTickEnd(fn: () => void): void {
    const isFirst = this.#turnEndCallbacks.length === 0;
    this.#turnEndCallbacks.push(fn);
    this.#followFakeTime();
    if (this.#followed !== null) {
      this.#settle();
    } else if (isFirst) {
      this.#atRealTurnEnd(this.#endTurn);
    }
  }

  [Internal.afterMicrotasks](fn: () => void): void {
    this.#waitingCallbacks++;
    afterMicrotasks(this.realClock, () => {
      this.#waitingCallbacks--;
      fn();
    });
  }

  addAlarm(timeOf: () => number): () => void {
    const { stops } = this.#alarm;
    stops.add(timeOf);
    return () => {
      const wasAdded = stops.delete(timeOf);
      if (wasAdded && stops.size === 0) this.#disarm();
    };
  }

  /** Registers a listener, which is called after each skip. Returns a function that removes it. */
  onSkip(listener: () => void): () => void {
    this.#skipListeners.add(listener);
    return () => void this.#skipListeners.delete(listener);
  }

  /** The client reports each of the test's calls here. The first under new fake timers allows an alarm on them. */
  onCall(): void {
    this.#followFakeTime();
    if (this.#followed === null || this.#alarm.isAllowedOn(this.#followed)) return;
    this.#alarm.allowOn(this.#followed);
    this.#settle();
  }

  /** Returns the promise for which a new call must wait, or undefined if the call may start at once. */
  pendingSettling(): Promise<void> | undefined {
    this.#followFakeTime();
    return this.#gate.waitOfNewCalls;
  }

  /**
   * Brings the clock up to date: it skips if the fake time has advanced, and switches if fake timers went on or off.
   */
  #followFakeTime(): void {
    const current = fakeTimers();
    const followed = this.#followed;
    if (followed === null && current === null) return;

    if (followed !== null) {
      const fakeMs = followed.now();
      // node:test's reset turns the time back. Forget the alarm then, because clearing a timer from before the reset
      // would remove a different timer.
      if (fakeMs < this.#fakeMs) this.#alarm.forget();
      const skippedMs = fakeMs - this.#fakeMs;
      this.#fakeMs = fakeMs;
      this.#skip(skippedMs);
    }

    if (current?.identity !== followed?.identity) this.#switchTo(current);
  }

  /** Switches to other fake timers, or back to real time if `next` is null. The clock's time never goes back. */
  #switchTo(next: FakeTimers | null): void {
    // Whole milliseconds keep the sums exact, so that a key expires at its very TTL.
    if (this.#followed === null) this.#nowMs = Math.ceil(this.realClock.now() + this.#aheadMs);
    this.#followed = next;
    this.#hasFollowed = true;
    this.#alarm.forget();
    this.#settle();

    if (next === null) {
      this.#resumeRealTime();
    } else {
      this.#fakeMs = next.now();
      // The test may have advanced the new timers between turning them on and this moment.
      const missedMs = Math.floor(next.advancedMs(realTimeOfDay()));
      this.#skip(missedMs);
    }
  }

  /** Back in real time, the clock keeps its lead, and each timer waits for the rest of its delay. */
  #resumeRealTime(): void {
    this.#aheadMs = this.#nowMs - this.realClock.now();
    for (const timer of this.#timers) {
      this.realClock.clearTimeout(timer.real);
      timer.real = this.realClock.setTimeout(() => this.#onRealTimer(timer), timer.at - this.#nowMs);
    }
  }

  /** Moves the clock ahead, and holds new calls at the gate until the store has settled. */
  #skip(ms: number): void {
    if (ms <= 0) return;
    this.#nowMs += ms;
    this.#hasUnreportedSkip = true;
    this.#gate.close(this.realClock.now());
    this.#settle();
  }

  /**
   * Called when a timer's delay has really passed. Under fake timers, it only marks the timer as overdue for `#settle`.
   */
  #onRealTimer(timer: Timer): void {
    this.#followFakeTime();
    if (this.#followed === null && !this.#isSettling) return this.#fire(timer);
    timer.at = -Infinity;
    this.#settle();
  }

  #fire(timer: Timer): void {
    if (!this.#timers.has(timer)) return;
    this.clearTimeout(timer);
    timer.fn();
  }

  /** Runs the callbacks of `atTickEnd`. If a callback throws, the remaining ones run in the next turn. */
  readonly #endTurn = (): void => {
    let started = 0;
    try {
      while (started < this.#turnEndCallbacks.length) {
        const callback = this.#turnEndCallbacks[started] as () => void;
        started++;
        callback();
      }
    } finally {
      this.#turnEndCallbacks = this.#turnEndCallbacks.slice(started);
      if (this.#turnEndCallbacks.length > 0) this.#atRealTurnEnd(this.#endTurn);
    }
  };

  /** Starts to settle, unless the store is doing so already. */
  #settle(): void {
    if (this.#isSettling) return;
    this.#isSettling = true;
    this.#settlingSince = this.realClock.now();
    const blockingMs = this.#trackBlockingMs();
    if (blockingMs > MAX_BLOCKING_MS) {
      realImmediate(this.#step);
    } else {
      afterMicrotasks(this.realClock, this.#step);
    }
  }

  /**
   * Returns for how long the store has kept the event loop from turning. The first call in a turn starts the
   * measurement, and schedules an immediate that ends it.
   */
  #trackBlockingMs(): number {
    if (this.#blockingSince === undefined) {
      realImmediate(() => (this.#blockingSince = undefined));
      this.#blockingSince = this.realClock.now();
    }
    return this.realClock.now() - this.#blockingSince;
  }

  /** Runs one piece of the work of settling, and schedules the next. When none is left, it sets the alarm. */
  readonly #step = (): void => {
    const work = this.#nextWork();
    // The calls that this work makes must not wait for its end.
    this.#gate.passNewCalls();
    if (work === undefined) {
      this.#isSettling = false;
      return this.#arm();
    }

    try {
      work();
    } finally {
      // If calls have waited at the gate for too long, let them in although the store has not settled.
      if (this.#gate.heldMs(this.realClock.now()) > MAX_SETTLING_MS) this.#gate.release();

      // If the settling as a whole has taken too long, give I/O a turn between the steps.
      if (this.realClock.now() - this.#settlingSince > MAX_SETTLING_MS) {
        realImmediate(this.#step);
      } else {
        afterMicrotasks(this.realClock, this.#step);
      }
    }
  };

  /**
   * Returns the next piece of the work of settling. Work in progress goes first, so that it does not time out. Then the
   * skip listeners renew the leases, before the timers fire that would expire them.
   */
  #nextWork(): (() => void) | undefined {
    const nowMs = this.now();
    // These callbacks run by themselves. An empty piece of work makes `#step` look again after them.
    if (this.#waitingCallbacks > 0) return () => {};
    if (this.#turnEndCallbacks.length > 0) return this.#endTurn;
    if (this.#hasUnreportedSkip) {
      this.#hasUnreportedSkip = false;
      return () => this.#skipListeners.forEach((listener) => listener());
    }

    const due = [...this.#timers].filter(({ at }) => at <= nowMs).sort((one, other) => one.at - other.at);
    if (due.length > 0) return () => due.forEach((timer) => this.#fire(timer));
    return this.#gate.isHolding ? () => this.#gate.release() : undefined;
  }

  /** Sets the alarm anew. */
  #arm(): void {
    this.#disarm();
    if (this.#followed !== null) this.#alarm.set(this.#followed, this.#nowMs);
  }

  #disarm(): void {
    // If the fake timers have been reset or replaced, this forgets the alarm's timer, which must then not be cleared.
    this.#followFakeTime();
    this.#alarm.clear();
  }
}

/** Returns the real runtime, with a time that follows a test runner's fake timers while those are on. */
export function followingRuntime(): Runtime {
  const real = realRuntime();
  const clock = new FollowingClock(real);
  return { ...real, clock, atTickEnd: (fn) => clock.atTickEnd(fn), timeOfDay: () => Date.now() };
}

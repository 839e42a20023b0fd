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
// 4. It lets in the calls that the test has made since the skip, which have waited at a *gate*.
// All of that happens within one macrotask, which is what a test runner grants between two fake timers.
//
// The *alarm* is the only fake timer that the clock sets. It is due at the next moment that the program can observe.
// For example, if a call times out in 5 s and the test advances by an hour, the runner stops at the alarm after 5 s.

import * as Internal from "../internal-keys.js";
import { afterMicrotasks } from "./after-microtasks.js";
import { fakeTimers, MAX_TIMEOUT_MS, type FakeTimers } from "./fake-timers.js";
import { realImmediate, realRuntime, realTimeOfDay, sleepOn } from "../real.js";
import type { Clock, FakeTime, Runtime, TimerHandle } from "../types.js";

/** A program that calls the store in a loop must not starve real timers and I/O for longer than this. */
const MAX_BLOCKING_MS = 50;
/**
 * Calls and I/O stop waiting for a store that has not settled after this time, as when a job has years to catch up on.
 */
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
  /** Each function returns a time on this clock at which the test runner must stop, such as a call's deadline. */
  readonly #alarms = new Set<() => number>();
  readonly #skipListeners = new Set<() => void>();
  /** The callbacks that were passed to `atTurnEnd`, and have not run yet. */
  #turnEndCallbacks: (() => void)[] = [];
  /** The number of callbacks that wait for the microtasks to finish. The store has not settled until they have run. */
  #waitingCallbacks = 0;
  /** The fake timers whose time this clock shows, or null while it shows real time. */
  #followed: FakeTimers | null = null;
  #hasFollowed = false;
  /** The last reading of the fake time, and this clock's time at that reading. */
  #fakeMs = 0;
  #nowMs = 0;
  /** How far this clock is ahead of the real one, while no fake timers are on. */
  #aheadMs = 0;
  /** Clears the alarm's fake timer. It is undefined if no alarm is set. */
  #clearAlarm: (() => void) | undefined;
  /**
   * The identity of the fake timers under which the store was last called. The alarm is set only on those, because
   * other fake timers may belong to another test.
   */
  #timersOfLastCall: unknown;
  #isSettling = false;
  /** The real time at which the store began to settle. */
  #settlingSince = 0;
  /** Whether there was a skip of which the skip listeners have not been told yet. */
  #hasUnreportedSkip = false;
  /**
   * The promise for which a new call must wait. A skip creates it, and it resolves once the store has settled. The next
   * step of settling clears this field, because the calls from then on come from the settling itself, and must not
   * wait.
   */
  #gate: Promise<void> | undefined;
  /** The `resolve` function of each gate that is still closed. There are several if the time skips while settling. */
  readonly #gateOpeners: (() => void)[] = [];
  /** The real time at which the oldest closed gate was closed. */
  #gatedSince = 0;
  /** The real time since which the event loop has not turned, if the store has worked since then. */
  #blockingSince: number | undefined;

  constructor(real: Runtime) {
    this.realClock = real.clock;
    this.#atRealTurnEnd = (fn) => real.atTurnEnd?.(fn);
  }

  /** Whether this clock has ever followed fake timers, even if they are off now. */
  get isInUse(): boolean {
    this.#readFakeTime();
    return this.#hasFollowed;
  }

  now(): number {
    this.#readFakeTime();
    return this.#followed === null ? this.realClock.now() + this.#aheadMs : this.#nowMs;
  }

  setTimeout(fn: () => void, ms: number): TimerHandle {
    const timer: Timer = {
      fn,
      at: this.now() + ms,
      real: this.realClock.setTimeout(() => this.#onRealTimer(timer), ms),
    };
    this.#timers.add(timer);
    if (this.#followed !== null) this.#settle();
    return timer;
  }

  clearTimeout(handle: TimerHandle): void {
    if (this.#timers.delete(handle as Timer)) this.realClock.clearTimeout((handle as Timer).real);
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }

  atTurnEnd(fn: () => void): void {
    const isFirst = this.#turnEndCallbacks.push(fn) === 1;
    this.#readFakeTime();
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
    this.#alarms.add(timeOf);
    return () => {
      if (this.#alarms.delete(timeOf) && this.#alarms.size === 0) this.#disarm();
    };
  }

  /** Registers a listener, which is called after each skip. Returns a function that removes it. */
  onSkip(listener: () => void): () => void {
    this.#skipListeners.add(listener);
    return () => void this.#skipListeners.delete(listener);
  }

  /** The client reports each of the test's calls here. The first under new fake timers allows an alarm on them. */
  onCall(): void {
    this.#readFakeTime();
    if (this.#followed === null || this.#timersOfLastCall === this.#followed.identity) return;
    this.#timersOfLastCall = this.#followed.identity;
    this.#settle();
  }

  /** Returns the promise for which a new call must wait, or undefined if the call may start at once. */
  settled(): Promise<void> | undefined {
    this.#readFakeTime();
    return this.#gate;
  }

  /** Reads the fake time, and notices that fake timers have been turned on or off. */
  #readFakeTime(): void {
    const current = fakeTimers();
    const followed = this.#followed;
    if (followed === null && current === null) return;

    if (followed !== null) {
      const fakeMs = followed.now();
      // node:test's reset turns the time back. Forget the alarm then, because clearing a timer from before the reset
      // would remove a different timer.
      if (fakeMs < this.#fakeMs) this.#clearAlarm = undefined;
      const skippedMs = fakeMs - this.#fakeMs;
      this.#fakeMs = fakeMs;
      this.#skip(skippedMs);
    }

    if (current?.identity !== followed?.identity) this.#follow(current);
  }

  /** Switches to other fake timers, or back to real time if `next` is null. The clock's time never goes back. */
  #follow(next: FakeTimers | null): void {
    // Whole milliseconds keep the sums exact, so that a key expires at its very TTL.
    if (this.#followed === null) this.#nowMs = Math.ceil(this.realClock.now() + this.#aheadMs);
    this.#followed = next;
    this.#hasFollowed = true;
    this.#clearAlarm = undefined;
    this.#settle();

    if (next !== null) {
      this.#fakeMs = next.now();
      // The test may have advanced the new timers before this clock noticed them, so catch up.
      return this.#skip(Math.floor(next.advancedMs(realTimeOfDay())));
    }

    // Back in real time, the clock keeps its lead, and each timer waits for the rest of its delay.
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
    if (this.#gateOpeners.length === 0) this.#gatedSince = this.realClock.now();
    this.#gate ??= new Promise((resolve) => this.#gateOpeners.push(resolve));
    this.#settle();
  }

  /**
   * Called when a timer's delay has really passed. Under fake timers, it only marks the timer as overdue for `#settle`.
   */
  #onRealTimer(timer: Timer): void {
    this.#readFakeTime();
    if (this.#followed === null && !this.#isSettling) return this.#fire(timer);
    timer.at = -Infinity;
    this.#settle();
  }

  #fire(timer: Timer): void {
    if (!this.#timers.has(timer)) return;
    this.clearTimeout(timer);
    timer.fn();
  }

  /** Runs the callbacks of `atTurnEnd`. If a callback throws, the remaining ones run in the next turn. */
  readonly #endTurn = (): void => {
    let started = 0;
    try {
      while (started < this.#turnEndCallbacks.length) (this.#turnEndCallbacks[started++] as () => void)();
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
    if (this.#trackBlockingMs() > MAX_BLOCKING_MS) {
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
    if (this.#blockingSince === undefined) realImmediate(() => (this.#blockingSince = undefined));
    this.#blockingSince ??= this.realClock.now();
    return this.realClock.now() - this.#blockingSince;
  }

  /** Runs one piece of the work of settling, and schedules the next. When none is left, it sets the alarm. */
  readonly #step = (): void => {
    const work = this.#nextWork();
    // The calls that this work makes must not wait. Those that already wait are let in later, through `#gateOpeners`.
    this.#gate = undefined;
    if (work === undefined) {
      this.#isSettling = false;
      return this.#arm();
    }

    try {
      work();
    } finally {
      // If calls have waited at a gate for too long, let them in although the store has not settled.
      if (this.realClock.now() - this.#gatedSince > MAX_SETTLING_MS) this.#openGates();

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
    return this.#gateOpeners.length > 0 ? () => this.#openGates() : undefined;
  }

  #openGates(): void {
    for (const open of this.#gateOpeners.splice(0)) open();
  }

  /** Sets the alarm, a fake timer, to the earliest time in `#alarms` that is still ahead. */
  #arm(): void {
    this.#disarm();
    // Fake timers under which the store has not been called may belong to another test.
    if (this.#followed === null || this.#timersOfLastCall !== this.#followed.identity) return;

    let waitMs = Infinity;
    for (const timeOf of this.#alarms) {
      const leftMs = timeOf() - this.#nowMs;
      if (leftMs > 0) waitMs = Math.min(waitMs, leftMs);
    }
    if (waitMs === Infinity) return;

    const ring = (): void => {
      if (this.#clearAlarm === clear) this.#clearAlarm = undefined;
      this.#readFakeTime();
    };
    const clear = this.#followed.setTimer(ring, Math.min(Math.ceil(waitMs), MAX_TIMEOUT_MS));
    this.#clearAlarm = clear;
  }

  #disarm(): void {
    // If the fake timers have been reset or replaced, `#readFakeTime` forgets the alarm, which must then not be
    // cleared.
    this.#readFakeTime();
    this.#clearAlarm?.();
    this.#clearAlarm = undefined;
  }
}

/** Returns the real runtime, with a time that follows a test runner's fake timers while those are on. */
export function followingRuntime(): Runtime {
  const real = realRuntime();
  const clock = new FollowingClock(real);
  return { ...real, clock, atTurnEnd: (fn) => clock.atTurnEnd(fn), timeOfDay: () => Date.now() };
}

// The clock of an in-memory store, as tests open one. It shows real time, or the time of a test runner's fake timers
// while those are on. So a test can advance its fake timers by an hour, and see a key with that TTL expire.
//
// The store's own timers never become fake ones, because a month of heartbeats would take hours, and a fake timer that
// is dropped would hang the store. Instead the clock reads the fake time and skips ahead with it. A timer fires once
// the clock has passed it, or once its delay has really passed. After a skip the store settles: it renews its leases,
// fires each overdue timer once, and finishes the resulting work before it takes further calls. All that happens within
// one macrotask, which is what a runner grants between two fake timers. A single fake timer, the alarm, makes the
// runner stop at the next moment that the program can observe.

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
  #turnEnd: (() => void)[] = [];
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
  #clearAlarm: (() => void) | undefined;
  /** The identity of the fake timers that were on at the test's last call. */
  #calledUnder: unknown;
  #isSettling = false;
  /** The real time at which the store began to settle. */
  #settlingSince = 0;
  #hasSkipped = false;
  /**
   * A promise that holds back the calls that are made between a skip and the next step of settling. Later calls are not
   * held, because they come from the settling itself.
   */
  #gate: Promise<void> | undefined;
  /** The `resolve` functions of the gates that are still closed. They are called once the store has settled. */
  readonly #gateOpeners: (() => void)[] = [];
  /** The real time at which the oldest closed gate was closed. */
  #gatedSince = 0;
  /** The real time since which the event loop has not turned, if the store has worked since then. */
  #blockingSince: number | undefined;

  constructor(real: Runtime) {
    this.realClock = real.clock;
    this.#atRealTurnEnd = (fn) => real.atTurnEnd?.(fn);
  }

  get isInUse(): boolean {
    this.#observe();
    return this.#hasFollowed;
  }

  now(): number {
    this.#observe();
    return this.#followed === null ? this.realClock.now() + this.#aheadMs : this.#nowMs;
  }

  setTimeout(fn: () => void, ms: number): TimerHandle {
    const timer: Timer = { fn, at: this.now() + ms, real: this.realClock.setTimeout(() => this.#onDelay(timer), ms) };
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
    const isFirst = this.#turnEnd.push(fn) === 1;
    this.#observe();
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

  onSkip(listener: () => void): () => void {
    this.#skipListeners.add(listener);
    return () => void this.#skipListeners.delete(listener);
  }

  onCall(): void {
    this.#observe();
    if (this.#followed === null || this.#calledUnder === this.#followed.identity) return;
    this.#calledUnder = this.#followed.identity;
    this.#settle();
  }

  settled(): Promise<void> | undefined {
    this.#observe();
    return this.#gate;
  }

  /** Reads the fake time, and notices that fake timers have been turned on or off. */
  #observe(): void {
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
      return this.#skip(Math.floor(next.advancedMs(realTimeOfDay())));
    }
    this.#aheadMs = this.#nowMs - this.realClock.now();
    for (const timer of this.#timers) {
      this.realClock.clearTimeout(timer.real);
      timer.real = this.realClock.setTimeout(() => this.#onDelay(timer), timer.at - this.#nowMs);
    }
  }

  #skip(ms: number): void {
    if (ms <= 0) return;
    this.#nowMs += ms;
    this.#hasSkipped = true;
    if (this.#gateOpeners.length === 0) this.#gatedSince = this.realClock.now();
    this.#gate ??= new Promise((resolve) => this.#gateOpeners.push(resolve));
    this.#settle();
  }

  /**
   * Called when a timer's delay has really passed. Under fake timers, it only marks the timer as overdue for `#settle`.
   */
  #onDelay(timer: Timer): void {
    this.#observe();
    if (this.#followed === null && !this.#isSettling) return this.#fire(timer);
    timer.at = -Infinity;
    this.#settle();
  }

  #fire(timer: Timer): void {
    if (!this.#timers.has(timer)) return;
    this.clearTimeout(timer);
    timer.fn();
  }

  readonly #endTurn = (): void => {
    let done = 0;
    try {
      while (done < this.#turnEnd.length) (this.#turnEnd[done++] as () => void)();
    } finally {
      this.#turnEnd = this.#turnEnd.slice(done);
      if (this.#turnEnd.length > 0) this.#atRealTurnEnd(this.#endTurn);
    }
  };

  #settle(): void {
    if (this.#isSettling) return;
    this.#isSettling = true;
    this.#settlingSince = this.realClock.now();
    if (this.#blockingMs() > MAX_BLOCKING_MS) {
      realImmediate(this.#step);
    } else {
      afterMicrotasks(this.realClock, this.#step);
    }
  }

  #blockingMs(): number {
    if (this.#blockingSince === undefined) realImmediate(() => (this.#blockingSince = undefined));
    this.#blockingSince ??= this.realClock.now();
    return this.realClock.now() - this.#blockingSince;
  }

  /** Runs one piece of the work of settling, and schedules the next. When none is left, it sets the alarm. */
  readonly #step = (): void => {
    const work = this.#nextWork();
    this.#gate = undefined;
    if (work === undefined) {
      this.#isSettling = false;
      return this.#arm();
    }
    try {
      work();
    } finally {
      if (this.realClock.now() - this.#gatedSince > MAX_SETTLING_MS) this.#openGates();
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
    if (this.#waitingCallbacks > 0) return () => {};
    if (this.#turnEnd.length > 0) return this.#endTurn;
    if (this.#hasSkipped) {
      this.#hasSkipped = false;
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
    if (this.#followed === null || this.#calledUnder !== this.#followed.identity) return;
    let waitMs = Infinity;
    for (const timeOf of this.#alarms) {
      const leftMs = timeOf() - this.#nowMs;
      if (leftMs > 0) waitMs = Math.min(waitMs, leftMs);
    }
    if (waitMs === Infinity) return;
    const ring = (): void => {
      if (this.#clearAlarm === clear) this.#clearAlarm = undefined;
      this.#observe();
    };
    const clear = this.#followed.setTimer(ring, Math.min(Math.ceil(waitMs), MAX_TIMEOUT_MS));
    this.#clearAlarm = clear;
  }

  #disarm(): void {
    this.#observe();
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

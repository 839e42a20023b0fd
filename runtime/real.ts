// The production `Runtime` (types.ts): Node's clock, timers, entropy and memory limits.
//
// The runtime keeps to real time even while the global functions are replaced, which happens in two ways:
// - A test runner installs fake timers. `isFakeTimer` detects them, and Node's `scheduler` is used instead.
// - A simulation installs stand-ins that serve simulated code. `realFunction` returns the original behind a stand-in.

import { randomFillSync, randomInt } from "node:crypto";
import { tracingChannel } from "node:diagnostics_channel";
import { readFileSync } from "node:fs";
import os from "node:os";
import { performance } from "node:perf_hooks";
import { scheduler } from "node:timers/promises";

import * as Internal from "./internal-keys.js";
import { cgroupMemoryBytes } from "./memory/cgroups.js";
import { isFakeDate, isFakeTimer, MAX_TIMEOUT_MS, realFunction } from "./time/fake-timers.js";
import { requestCollection } from "./memory/gc-pacing.js";
import { guardHeap, heapBytesOfProcess } from "./memory/heap-guard.js";
import { SeededRandom } from "./random.js";
import { simulatorFence } from "./simulator-fence.js";
import { sleepOn } from "./time/clocks.js";
import type { Clock, Runtime, TimerHandle } from "./types.js";
import { emitWarning } from "./warnings.js";

// ---- time and timers ------------------------------------------------------------------------------------------------

/**
 * Returns the prototype of Node's `scheduler`. Test runners replace the methods of `scheduler` itself, but not those of
 * its prototype, so these can stand in for timer functions that are fake.
 */
const realScheduler = (): typeof scheduler => Object.getPrototypeOf(scheduler) as typeof scheduler;

/** Like `setImmediate`, also while a test runner's fake timers are on. */
export function realImmediate(fn: () => void): void {
  if (isFakeTimer(globalThis.setImmediate)) {
    void realScheduler().yield.call(scheduler).then(fn);
  } else {
    realFunction(setImmediate)(fn);
  }
}

/** In a browser's bundle, the import from node:perf_hooks is undefined, and only the global `performance` exists. */
const realPerformance = performance ?? globalThis.performance;

/** The prototype's `now` is safe from a test's spy on `performance.now`. Bun has the method only on the object. */
const realNow = (Object.getPrototypeOf(realPerformance) as Partial<typeof performance>).now ?? realPerformance.now;

/** Like `performance.now`. */
export const monotonicMs: () => number = realNow.bind(realPerformance);

/** Like `Date.now`, also while a test runner's fake timers are on. */
export function realTimeOfDay(): number {
  return isFakeDate(Date) ? Math.floor(performance.timeOrigin + monotonicMs()) : realFunction(Date.now)();
}

/** Formats milliseconds since 1970 as ISO 8601. It reads no clock, so deterministic code may call it. */
export function formatTimeOfDay(timeMs: number): string {
  return new Date(timeMs).toJSON();
}

/** The timers of Deno and of jsdom may be numbers. */
function unrefTimer(timer: NodeJS.Timeout | number): void {
  if (typeof timer === "object") {
    timer.unref();
  } else {
    (globalThis as { Deno?: { unrefTimer(id: number): void } }).Deno?.unrefTimer(timer);
  }
}

/** One timer in real time. It uses `setTimeout`, or `scheduler.wait` while `setTimeout` is fake. */
class RealTimer {
  #timeout: NodeJS.Timeout | undefined;
  /** The global `clearTimeout` from when the timer was set. A test runner may have replaced it by a fake since. */
  #clearTimeout = clearTimeout;
  /** Cancels the `scheduler.wait`, if the timer uses it. */
  #waitController: AbortController | undefined;

  set(fn: () => void, ms: number, ref: boolean): void {
    if (!isFakeTimer(setTimeout)) {
      this.#clearTimeout = clearTimeout;
      this.#timeout = realFunction(setTimeout)(fn, ms);
      if (!ref) unrefTimer(this.#timeout);
      return;
    }

    // `setTimeout` is fake, so wait with the scheduler. `clear` aborts the wait, which then rejects.
    this.#waitController = new AbortController();
    const { signal } = this.#waitController;
    const options = { signal, ref };
    const elapsed = realScheduler().wait.call(scheduler, ms, options);
    elapsed.then(
      () => {
        if (!signal.aborted) fn();
      },
      () => {},
    );
  }

  clear(): void {
    // A browser's `clearTimeout` throws if it is called as a method of another object.
    const clear = this.#clearTimeout;
    if (this.#timeout !== undefined) clear(this.#timeout);
    this.#waitController?.abort(null);
  }
}

class RealClock implements Clock {
  /** Whether its timers keep the process alive. */
  readonly #ref: boolean;

  constructor(ref = true) {
    this.#ref = ref;
  }

  now(): number {
    return monotonicMs();
  }

  setTimeout(fn: () => void, ms: number): TimerHandle {
    const timer = new RealTimer();
    // A delay that is too long for one of Node's timers becomes a chain of them.
    const arm = (leftMs: number): void => {
      if (leftMs > MAX_TIMEOUT_MS) {
        timer.set(() => arm(leftMs - MAX_TIMEOUT_MS), MAX_TIMEOUT_MS, this.#ref);
      } else {
        timer.set(fn, Math.max(leftMs, 0), this.#ref);
      }
    };
    arm(ms);
    return timer;
  }

  clearTimeout(handle: TimerHandle): void {
    (handle as RealTimer).clear();
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }
}

let turnEndCallbacks: (() => void)[] = [];

/** Runs `fn` after all I/O callbacks of this event-loop turn. Callbacks that `fn` registers run in the same turn. */
function atTickEnd(fn: () => void): void {
  turnEndCallbacks.push(fn);
  if (turnEndCallbacks.length === 1) realImmediate(endTurn);
}

function endTurn(): void {
  // Run the callbacks in order. Each is counted before it runs, so that a callback which throws does not run again.
  let started = 0;
  try {
    while (started < turnEndCallbacks.length) {
      const callback = turnEndCallbacks[started] as () => void;
      started++;
      callback();
    }
  } finally {
    // If a callback throws and an uncaughtException handler keeps the process alive, the remaining callbacks must still
    // run.
    turnEndCallbacks = turnEndCallbacks.slice(started);
    if (turnEndCallbacks.length > 0) realImmediate(endTurn);
  }
}

// ---- entropy --------------------------------------------------------------------------------------------------------

const ENTROPY_BUFFER_BYTES = 4096;
let entropy: Uint8Array = new Uint8Array(0);
let entropyUsed = 0;

/**
 * Returns random bytes from a buffer that is refilled in bulk, because each refill takes microseconds. No byte is used
 * twice.
 */
function secureRandomBytes(count: number): Uint8Array {
  if (entropyUsed + count > entropy.length) {
    entropy = realFunction(randomFillSync)(new Uint8Array(Math.max(count, ENTROPY_BUFFER_BYTES)));
    entropyUsed = 0;
  }

  const start = entropyUsed;
  entropyUsed += count;
  return entropy.slice(start, entropyUsed);
}

// ---- suspends of the system -----------------------------------------------------------------------------------------

/** A smaller step between two clocks is noise. Some systems report their uptime in whole seconds. */
const MIN_SUSPEND_MS = 1500;
/** How far the wall clock was ahead of the monotonic clock at the last reading, or undefined before the first. */
let lastWallOffsetMs: number | undefined;
/** How far the system's uptime was ahead of the monotonic clock when the uptime was last read. */
let lastUptimeOffsetMs = 0;
let totalSuspendedMs = 0;

/**
 * Returns for how long the system has been suspended since the first call. A suspend moves both the wall clock and the
 * uptime ahead of the monotonic clock. The wall clock is cheap to read but can also be set, so it only says when to
 * read the uptime.
 */
function suspendedMs(): number {
  const wallOffsetMs = realTimeOfDay() - monotonicMs();
  const previousOffsetMs = lastWallOffsetMs;
  lastWallOffsetMs = wallOffsetMs;

  if (previousOffsetMs === undefined) {
    lastUptimeOffsetMs = readUptimeOffsetMs();
  } else if (Math.abs(wallOffsetMs - previousOffsetMs) >= MIN_SUSPEND_MS) {
    const uptimeOffsetMs = readUptimeOffsetMs();
    const gainedMs = uptimeOffsetMs - lastUptimeOffsetMs;
    if (gainedMs >= MIN_SUSPEND_MS) totalSuspendedMs += gainedMs;
    lastUptimeOffsetMs = uptimeOffsetMs;
  }
  return totalSuspendedMs;
}

function readUptimeOffsetMs(): number {
  return uptimeMs() - monotonicMs();
}

function uptimeMs(): number {
  return os.uptime() * 1000;
}

// ---- memory ---------------------------------------------------------------------------------------------------------

/** The operating system, as Node.js names it. A browser counts as Linux. */
export const PLATFORM: string = (globalThis as { process?: { platform?: string } }).process?.platform ?? "linux";

/** The memory limit of the process's container, once it has been read. */
let cgroupBytes: number | undefined;

function memoryBytesOfProcess(): number {
  // Each client makes a runtime, so the files are read only once.
  cgroupBytes ??= PLATFORM === "linux" ? cgroupMemoryBytes(readOrEmpty) : Infinity;
  // Without a limit, constrainedMemory gives 0, undefined or 2^64, depending on the version of Node.
  return Math.min(os.totalmem(), process.constrainedMemory() || Infinity, cgroupBytes);
}

/** Returns the text of a file, or "" if it cannot be read. */
export function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

// ---- the runtime ----------------------------------------------------------------------------------------------------

/**
 * Returns the production runtime: the monotonic clock of the process, and a random source seeded from the system's
 * entropy. `seed` fixes only `random`; the time and `randomBytes` stay real. A test runner's fake timers do not affect
 * it, and neither do a spy on `performance.now` or a simulation's stand-ins for the global functions.
 */
export function realRuntime(seed?: number): Runtime {
  return {
    clock: new RealClock(),
    random: new SeededRandom(seed ?? realFunction(randomInt)(2 ** 47)),
    atTickEnd,
    randomBytes: secureRandomBytes,
    timeOfDay: realTimeOfDay,
    suspendedMs,
    [Internal.uptimeMs]: uptimeMs,
    warn: emitWarning,
    tracer: tracingChannel("kvraft:call"),
    hostname: os.hostname(),
    pid: process.pid,
    heapBytes: heapBytesOfProcess(),
    [Internal.guardHeap]: guardHeap,
    [Internal.collectGarbage]: requestCollection,
    [Internal.refuseSimulated]: () => simulatorFence.refusal?.(),
    memoryBytes: memoryBytesOfProcess(),
  };
}

/** Returns a real runtime whose timers do not keep the process alive. */
export function backgroundRuntime(): Runtime {
  return { ...realRuntime(), clock: new RealClock(false) };
}

// The production `Runtime` (types.ts): Node's clock, timers, entropy and memory limits. The file also has the helpers
// for process warnings and for process-wide values.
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
import type { Clock, Runtime, TimerHandle } from "./types.js";
import { visible } from "./visible.js";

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

/** A browser has only the global `performance`. */
const realPerformance = performance ?? globalThis.performance;

/** A test's spy replaces the method on the object, so it comes from the prototype. Bun has it only on the object. */
const realNow = (Object.getPrototypeOf(realPerformance) as Partial<typeof performance>).now ?? realPerformance.now;

/** Like `performance.now`. */
export const monotonicMs: () => number = realNow.bind(realPerformance);

/** Like `Date.now`, also while a test runner's fake timers are on. */
export function realTimeOfDay(): number {
  return isFakeDate(Date) ? Math.floor(performance.timeOrigin + monotonicMs()) : realFunction(Date.now)();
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
    const { signal } = (this.#waitController = new AbortController());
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
    if (this.#timeout !== undefined) this.#clearTimeout.call(undefined, this.#timeout);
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

/** Implements `sleep` with a clock's timers. The real and the virtual clock share it. */
export function sleepOn(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  if (!signal) return new Promise((resolve) => clock.setTimeout(resolve, ms));
  return new Promise((resolve, reject) => {
    if (signal.aborted) return reject(signal.reason as Error);
    const onAbort = (): void => {
      clock.clearTimeout(timer);
      reject(signal.reason as Error);
    };
    const timer = clock.setTimeout(() => {
      signal.removeEventListener("abort", onAbort);
      resolve();
    }, ms);
    signal.addEventListener("abort", onAbort, { once: true });
  });
}

let turnEndCallbacks: (() => void)[] = [];

/** Runs `fn` after all I/O callbacks of this event-loop turn. Callbacks that `fn` registers run in the same turn. */
function atTurnEnd(fn: () => void): void {
  const isFirst = turnEndCallbacks.push(fn) === 1;
  if (isFirst) realImmediate(endTurn);
}

function endTurn(): void {
  // Run the callbacks in order. Each is counted before it runs, so that a callback which throws does not run again.
  let started = 0;
  try {
    while (started < turnEndCallbacks.length) (turnEndCallbacks[started++] as () => void)();
  } finally {
    // If a callback throws and an uncaughtException handler keeps the process alive, the remaining callbacks must still
    // run.
    turnEndCallbacks = turnEndCallbacks.slice(started);
    if (turnEndCallbacks.length > 0) realImmediate(endTurn);
  }
}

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

  // Copy the next `count` bytes, and mark them as used.
  return entropy.slice(entropyUsed, (entropyUsed += count));
}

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
  const isFirst = lastWallOffsetMs === undefined;
  const hasStepped = Math.abs(wallOffsetMs - (lastWallOffsetMs ?? wallOffsetMs)) >= MIN_SUSPEND_MS;
  lastWallOffsetMs = wallOffsetMs;
  if (!isFirst && !hasStepped) return totalSuspendedMs;

  const uptimeOffsetMs = os.uptime() * 1000 - monotonicMs();
  if (!isFirst && uptimeOffsetMs - lastUptimeOffsetMs >= MIN_SUSPEND_MS) {
    totalSuspendedMs += uptimeOffsetMs - lastUptimeOffsetMs;
  }
  lastUptimeOffsetMs = uptimeOffsetMs;
  return totalSuspendedMs;
}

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

/** Emits a process warning. A browser has no process, so there the warning goes to the console. */
export function emitWarning(message: string): void {
  if (typeof globalThis.process?.emitWarning === "function") {
    process.emitWarning(visible(message), "KvraftWarning");
  } else {
    console.warn(visible(message));
  }
}

// The simulator runs in the same process as real code. The next helpers keep the two apart. Their state is
// `processWide`, so every copy of this module shares it.

/**
 * The warnings that wait until simulated code has stopped running. The simulator sets `queue` for each batch of events,
 * and emits its messages afterwards. It is null while no simulated code runs.
 */
export const heldWarnings = processWide<{ queue: string[] | null }>("heldWarnings", () => ({ queue: null }));

/**
 * Emits a warning, but not while simulated code runs. Otherwise a listener that reads the clock could change the run.
 */
export function warnOutsideRun(message: string): void {
  if (heldWarnings.queue === null) {
    emitWarning(message);
  } else {
    heldWarnings.queue.push(message);
  }
}

/**
 * Keeps simulated code from using the real runtime. The simulator sets `refusal`, which returns an error if simulated
 * code is running.
 */
export const simulatorFence = processWide<{ refusal?: () => Error | undefined }>("simulatorFence", () => ({}));

/**
 * @throws KvraftError (NOT_DETERMINISTIC) if simulated code is about to start a node or a client on the real runtime.
 */
export function refuseIfSimulated(runtime: Runtime): void {
  const error = runtime[Internal.refuseSimulated]?.();
  if (error !== undefined) throw error;
}

/**
 * Returns the production runtime: the monotonic clock of the process, and a random source seeded from the system's
 * entropy. `seed` fixes only `random`; the time and `randomBytes` stay real. A test runner's fake timers do not affect
 * it, and neither do a spy on `performance.now` or a simulation's stand-ins for the global functions.
 */
export function realRuntime(seed?: number): Runtime {
  return {
    clock: new RealClock(),
    random: new SeededRandom(seed ?? realFunction(randomInt)(2 ** 47)),
    atTurnEnd,
    randomBytes: secureRandomBytes,
    timeOfDay: realTimeOfDay,
    suspendedMs,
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

/** Formats milliseconds since 1970 as ISO 8601. It reads no clock, so deterministic code may call it. */
export function formatTimeOfDay(timeMs: number): string {
  return new Date(timeMs).toJSON();
}

/** The operating system, as Node.js names it. A browser counts as Linux. */
export const PLATFORM: string = (globalThis as { process?: { platform?: string } }).process?.platform ?? "linux";

/**
 * Returns the clock for detecting failures, which ignores fake timers. A test that advances its fake timers by an hour
 * moves an in-memory store's clock too (time/following-clock.ts). That must not look like an hour of a peer's silence.
 */
export function realClockOf(clock: Clock): Clock {
  return clock[Internal.fake]?.realClock ?? clock;
}

/** Returns a runtime's wall-clock time, in whole milliseconds since 1970. */
export function timeOfDay(runtime: Runtime): number {
  return Math.floor(runtime.timeOfDay?.() ?? runtime.clock.now());
}

/**
 * Returns the process's one value of this name. It outlives hot reloading, which may evaluate this package's modules
 * again.
 */
export function processWide<T extends object>(name: string, make: () => T): T {
  const globals = globalThis as Record<symbol, T | undefined>;
  return (globals[Symbol.for(`kvraft.${name}`)] ??= protectFromJest(make()));
}

/**
 * Marks an object that goes on `globalThis`, and returns it. After each test file, Jest 30 disables the properties of
 * unmarked ones. A simulation or a store that has outlived its test would then crash the whole process.
 */
export function protectFromJest<T extends object>(value: T): T {
  const mark = Symbol.for("$$jest-protect-from-deletion");
  // The empty list stands for all properties.
  if (!(mark in value)) Reflect.defineProperty(value, mark, { value: [], configurable: true, writable: true });
  return value;
}

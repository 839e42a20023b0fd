// Helpers that work with any `Clock` or `Runtime`, real or simulated.

import * as Internal from "../internal-keys.js";
import { randomBytes } from "../random.js";
import type { Clock, Runtime } from "../types.js";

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

/**
 * Returns the clock for detecting failures, which ignores fake timers. A test that advances its fake timers by an hour
 * moves an in-memory store's clock too (following-clock.ts). That must not look like an hour of a peer's silence.
 */
export function realClockOf(clock: Clock): Clock {
  return clock[Internal.fake]?.realClock ?? clock;
}

/** Returns a runtime's wall-clock time, in whole milliseconds since 1970. If it has none, its `clock` stands in. */
export function timeOfDay(runtime: Runtime): number {
  return Math.floor(runtime.timeOfDay?.() ?? runtime.clock.now());
}

/** Returns `runtime` on another clock. */
export function withClock(runtime: Runtime, clock: Clock = runtime.clock): Runtime {
  if (clock === runtime.clock) return runtime;
  // A spread misses inherited members, so `random` and `randomBytes` are copied explicitly.
  return { ...runtime, clock, random: runtime.random, randomBytes: (count) => randomBytes(runtime, count) };
}

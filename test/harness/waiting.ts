import { setTimeout as sleep } from "node:timers/promises";

import type { Runtime } from "../../runtime/index.js";

const POLL_MS = 20;

const tooLate = (limitMs: number, what: string): Error => new Error(`waited ${limitMs} ms for this in vain: ${what}`);

/** Awaits `promise`, or throws an error that names `what` after `limitMs`. */
export async function within<T>(limitMs: number, what: string, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(tooLate(limitMs, what)), limitMs);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}

type Found<T> = Exclude<NonNullable<T>, false>;

/** Polls `ask` until its result is neither undefined nor false, and returns that. `ask` itself must not hang. */
export async function until<T>(limitMs: number, what: string, ask: () => T | Promise<T>): Promise<Found<T>> {
  const deadline = performance.now() + limitMs;
  for (;;) {
    const answer = await ask();
    if (answer !== undefined && answer !== null && answer !== false) return answer as Found<T>;
    if (performance.now() >= deadline) throw tooLate(limitMs, what);
    await sleep(POLL_MS);
  }
}

/** Waits until `condition` holds; fails after `limitMs` of the cluster's time. */
export async function eventually(runtime: Runtime, condition: () => boolean, limitMs = 5000): Promise<void> {
  const end = runtime.clock.now() + limitMs;
  while (!condition()) {
    if (runtime.clock.now() > end) throw new Error(`not within ${limitMs} ms: ${String(condition)}`);
    await runtime.clock.sleep(10);
  }
}

/** A promise's state now, without waiting for it. */
export function track<T>(promise: Promise<T>): { settled: boolean; value?: T; error?: unknown } {
  const state: { settled: boolean; value?: T; error?: unknown } = { settled: false };
  promise.then(
    (value) => Object.assign(state, { settled: true, value }),
    (error: unknown) => Object.assign(state, { settled: true, error }),
  );
  return state;
}

import { setTimeout as sleep } from "node:timers/promises";

import type { Runtime } from "../../runtime/index.js";
import { until as poll } from "../../tools/launcher/index.js";

export { within } from "../../tools/launcher/index.js";

const BACKOFF_STEP_MS = 40;
const MAX_BACKOFF_MS = 200;

/**
 * The launcher's `until`, with a backoff for an asynchronous `ask`, whose requests would take CPU time from the work
 * that is awaited. To catch a state that passes quickly, give a fixed `pollMs`.
 */
export const until: typeof poll = (limitMs, what, ask, pollMs) => {
  let backoffMs = 0;
  const askLater = async () => {
    if (backoffMs > 0) await sleep(backoffMs);
    const answer = ask();
    if (answer instanceof Promise) backoffMs = Math.min(backoffMs + BACKOFF_STEP_MS, MAX_BACKOFF_MS);
    return answer;
  };
  return poll(limitMs, what, pollMs === undefined ? (askLater as typeof ask) : ask, pollMs);
};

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

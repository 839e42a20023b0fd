import type { Runtime } from "../../runtime/index.js";

export { until, within } from "../../tools/launcher/index.js";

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

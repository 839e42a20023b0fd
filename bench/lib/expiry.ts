// The mass expiry load of the benchmarks `etcd` and `scale`: keys whose TTLs run out at the same moment, and another
// client that keeps writing meanwhile.

import { setTimeout as sleep } from "node:timers/promises";

import type { Clerk } from "../../kvraft/index.js";
import { numberedKey, putAll, SMALL_VALUE } from "./fill.js";

export interface Expiry {
  /** The keys deleted per second. */
  readonly perSecond: number;
  /** The longest call of the other client. */
  readonly maxMs: number;
  readonly elections: number;
}

const EXPIRING = "expiring/";
const SAMPLE_FRACTION = 1 / 10;
/** Putting all keys may take this many times as long as the sample predicts, plus MARGIN_MS. */
const MARGIN_FACTOR = 1.5;
const MARGIN_MS = 1500;
const HOUR_MS = 3_600_000;
const POLL_MS = 10;

/**
 * Puts keys whose TTLs all end at one moment, and returns that moment by `performance.now()`. It leaves the caller
 * about `spareMs` before then. If the puts take longer than a sample has predicted, it starts over with a later moment.
 */
export async function putDueTogether(clerks: readonly Clerk[], keys: number, spareMs = 0): Promise<number> {
  const fill = async (count: number, dueAt: number): Promise<number> => {
    const begun = performance.now();
    await putAll(clerks, count, (clerk, i) => {
      const ttlMs = Math.max(1, Math.ceil(dueAt - performance.now()));
      return clerk.put(numberedKey(EXPIRING, i), SMALL_VALUE, { ttlMs });
    });
    return performance.now() - begun;
  };
  let fillMs = (await fill(Math.ceil(keys * SAMPLE_FRACTION), performance.now() + HOUR_MS)) / SAMPLE_FRACTION;
  for (;;) {
    const dueAt = performance.now() + fillMs * MARGIN_FACTOR + MARGIN_MS + spareMs;
    fillMs = await fill(keys, dueAt);
    if (performance.now() + spareMs < dueAt) return dueAt;
  }
}

/** Sleeps until the keys are due, then writes and reads every 10 ms until they are gone. The time runs from `dueAt`. */
export async function awaitExpiry(
  clerk: Clerk,
  keys: number,
  dueAt: number,
): Promise<Omit<Expiry, "elections"> & { readonly puts: number }> {
  await sleep(Math.max(0, dueAt - performance.now()));
  let maxMs = 0;
  for (let puts = 1; ; puts++) {
    const begun = performance.now();
    await clerk.put("bystander", SMALL_VALUE);
    const putAt = performance.now();
    const { entries } = await clerk.list(EXPIRING, { limit: 1, keysOnly: true });
    maxMs = Math.max(maxMs, putAt - begun, performance.now() - putAt);
    if (entries.length === 0) return { perSecond: (keys * 1000) / (performance.now() - dueAt), maxMs, puts };
    await sleep(POLL_MS);
  }
}

// The load generator of `kvraft bench` (bench.ts). It fills the keys, runs Gets and Puts on them for a fixed time, and
// measures throughput and latency. A Clerk is kvraft's key/value client.

import type { Clerk } from "../../../kvraft/internal.js";
import { forkRandom, TimeoutError, withDeadline, type Runtime } from "../../../runtime/index.js";

/** The workloads. "mixed" chooses at random, with nine reads to one write. Reads are linearizable. */
export const MIXES = ["put", "get", "mixed"] as const;
export type Mix = (typeof MIXES)[number];

const WRITE_FRACTION: Readonly<Record<Mix, number>> = { put: 1, get: 0, mixed: 0.1 };

export interface LoadPlan {
  readonly mix: Mix;
  /** The duration of the measurement, which follows a warm-up of `warmUpSeconds`. */
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly keys: number;
  readonly valueBytes: number;
  /** The timeout of each operation that fills or deletes the keys, and of the operations still in flight at the end. */
  readonly timeoutMs: number;
}

export interface LoadFigures {
  readonly mix: Mix;
  readonly clients: number;
  readonly seconds: number;
  /** The number of operations that completed during the measurement. */
  readonly operations: number;
  readonly perSecond: number;
  /** The median latency of a call. Quantiles are accurate to 1 %. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** The number of distinct keys that `keyOf` can produce with a length of eight bytes. */
export const MAX_KEYS = 36 ** 3;
export const keyOf = (i: number): string => `bench${i.toString(36).padStart(3, "0")}`;

/**
 * Runs a closed-loop load on random keys: each Clerk makes a call, waits for the result, and makes the next one.
 * @throws TimeoutError if a call does not complete in time, and any error of a Clerk.
 */
export async function runLoad(clerks: readonly Clerk[], plan: LoadPlan, runtime: Runtime): Promise<LoadFigures> {
  const { mix, seconds, warmUpSeconds } = plan;
  const { clock } = runtime;
  const random = forkRandom(runtime.random, "load");
  const value = "v".repeat(plan.valueBytes);
  const latencies = new Latencies();
  const from = clock.now() + warmUpSeconds * 1000;
  const until = from + seconds * 1000;
  const client = async (clerk: Clerk): Promise<void> => {
    for (let begun = clock.now(); begun < until;) {
      const key = keyOf(Math.floor(random.next() * plan.keys));
      if (random.next() < WRITE_FRACTION[mix]) {
        await clerk.put(key, value);
      } else {
        await clerk.get(key);
      }
      const ended = clock.now();
      if (begun >= from && ended <= until) latencies.add(ended - begun);
      begun = ended;
    }
  };
  const timeoutMs = (warmUpSeconds + seconds) * 1000 + plan.timeoutMs;
  const stuck = (): Error =>
    // `true` says that the operations may have been applied.
    new TimeoutError("the cluster has stopped answering: some operations are still in flight", true);
  await withDeadline(clock, "the load", { timeoutMs }, Promise.all(clerks.map(client)), stuck);
  const { count: operations } = latencies;
  return {
    mix,
    clients: clerks.length,
    seconds,
    operations,
    perSecond: operations / seconds,
    p50Ms: latencies.quantile(0.5),
    p99Ms: latencies.quantile(0.99),
    maxMs: latencies.maxMs,
  };
}

/** Writes every key once, so that reads find something. */
export async function fillKeys(clerks: readonly Clerk[], plan: LoadPlan): Promise<void> {
  const value = "v".repeat(plan.valueBytes);
  await forEachKey(clerks, plan, (clerk, key) => clerk.put(key, value, { timeoutMs: plan.timeoutMs }));
}

export async function deleteKeys(clerks: readonly Clerk[], plan: LoadPlan): Promise<void> {
  await forEachKey(clerks, plan, (clerk, key) => clerk.delete(key, { timeoutMs: plan.timeoutMs }));
}

/** A call's timeout includes its wait behind other calls, so only this many are in flight. */
const MAX_IN_FLIGHT = 256;

async function forEachKey(
  clerks: readonly Clerk[],
  { keys }: LoadPlan,
  act: (clerk: Clerk, key: string) => Promise<unknown>,
): Promise<void> {
  const callInTurn = async (_: unknown, first: number): Promise<void> => {
    for (let i = first; i < keys; i += MAX_IN_FLIGHT) await act(clerks[i % clerks.length] as Clerk, keyOf(i));
  };
  await Promise.all(Array.from({ length: MAX_IN_FLIGHT }, callInTurn));
}

const MIN_MS = 0.001;
const STEP = Math.log(1.01);
/** The number of buckets. The last one counts all latencies above seven minutes. */
const STEPS = 2000;

/** A latency histogram with logarithmic buckets that are 1 % wide, so that its memory does not grow with the run. */
class Latencies {
  readonly #counts = new Uint32Array(STEPS);
  count = 0;
  maxMs = 0;

  add(ms: number): void {
    const step = Math.ceil(Math.log(ms / MIN_MS) / STEP);
    (this.#counts[Math.min(Math.max(step, 0), STEPS - 1)] as number)++;
    this.count++;
    if (ms > this.maxMs) this.maxMs = ms;
  }

  /** Returns the latency that this fraction of the samples does not exceed, or 0 if there are no samples. */
  quantile(fraction: number): number {
    let left = Math.ceil(this.count * fraction);
    const step = this.#counts.findIndex((count) => (left -= count) <= 0);
    return this.count === 0 ? 0 : Math.min(this.maxMs, MIN_MS * Math.exp(step * STEP));
  }
}

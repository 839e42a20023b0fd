// A write load at a fixed rate, which benchmarks run while they measure something else, such as a snapshot or a backup.

import type { Clerk } from "../../../kvraft/index.js";
import { percentile } from "../figures.js";

const TICK_MS = 2;
const PARALLEL = 32;

export interface SteadyPlan {
  /** The load is an open loop: puts begin at this rate, whether or not earlier ones have finished. */
  readonly putsPerSecond: number;
  readonly seconds: number;
  readonly keys: number;
  readonly valueBytes: number;
}

export interface SteadyFigures {
  readonly puts: number;
  readonly failed: number;
  /** Latencies are measured from the time at which a put was due, not from when it was sent. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

export const keyOf = (i: number): string => `customer/${String(i).padStart(7, "0")}`;

/** Writes each key once, as fast as the cluster accepts them. */
export async function fillState(
  clerks: readonly Clerk[],
  { keys, valueBytes }: Pick<SteadyPlan, "keys" | "valueBytes">,
): Promise<void> {
  const value = "v".repeat(valueBytes);
  let next = 0;
  const client = async (clerk: Clerk): Promise<void> => {
    while (next < keys) {
      const puts: Promise<unknown>[] = [];
      while (next < keys && puts.length < PARALLEL) puts.push(clerk.put(keyOf(next++), value));
      await Promise.all(puts);
    }
  };
  await Promise.all(clerks.map(client));
}

/**
 * Overwrites keys in a pseudo-random order until the time is up or `isOver` returns true. Then waits for all replies.
 */
export async function runSteadyLoad(
  clerks: readonly Clerk[],
  plan: SteadyPlan,
  isOver: () => boolean = () => false,
): Promise<SteadyFigures> {
  const { putsPerSecond, seconds, keys } = plan;
  const value = "w".repeat(plan.valueBytes);
  const count = Math.round(putsPerSecond * seconds);
  const waits: number[] = [];
  const open: Promise<unknown>[] = [];
  let failed = 0;
  const begun = performance.now();
  const put = async (i: number): Promise<void> => {
    const due = begun + (i * 1000) / putsPerSecond;
    // The large prime scatters the puts over the keys.
    await (clerks[i % clerks.length] as Clerk).put(keyOf((i * 7_368_787) % keys), value, { timeoutMs: 30_000 });
    waits.push(performance.now() - due);
  };
  while (open.length < count && !isOver()) {
    const due = Math.min(count, ((performance.now() - begun) * putsPerSecond) / 1000);
    while (open.length < due) open.push(put(open.length).catch(() => failed++));
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  }
  await Promise.all(open);
  const [p50Ms, p99Ms, maxMs] = [0.5, 0.99, 1].map((part) => percentile(waits, part)) as [number, number, number];
  return { puts: open.length, failed, p50Ms, p99Ms, maxMs };
}

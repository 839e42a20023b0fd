// One step of the benchmark "small-store", in a process of its own. It prints its result as JSON, and then exits
// without closing the store, which leaves the same files as a kill.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import type * as Server from "../../../server/index.js";
import { KVRAFT } from "./embedded.js";
import { ownCpuMicros } from "../figures.js";
import { putAll } from "../fill.js";

const KEYS = 100;
const LARGE_VALUE = "v".repeat(100);
const INCREMENTS_AT_ONCE = 1000;

export interface StepOptions {
  readonly store: { readonly dataDir?: string; readonly maxHistoryBytes?: number };
  /** For the counters, this must be a multiple of 1,000. */
  readonly writes: number;
  readonly idleMs?: number;
}

export interface StepResults {
  readonly put: Readonly<Record<"startBytes" | "peakBytes" | "idleBytes" | "liveBytes" | "cpuMs", number>>;
  readonly increment: null;
  readonly load: null;
  readonly visit: Readonly<Record<"ms" | "closeMs", number>>;
  readonly start: Readonly<Record<"ms" | "cpuMs", number>>;
}

const [name, json] = process.argv.slice(2) as [keyof StepResults, string];
const options = JSON.parse(json) as StepOptions;
const { openStore } = (await import(KVRAFT)) as typeof Server;
const store = await openStore(options.store);
const keyOf = (write: number): string => `n${write % KEYS}`;

async function put(): Promise<StepResults["put"]> {
  const startBytes = process.memoryUsage.rss();
  for (let i = 0; i < options.writes; i++) await store.put(keyOf(i), String(i));
  const cpuMs = ownCpuMicros() / 1000;
  const peakBytes = process.resourceUsage().maxRSS * 1024;
  await sleep(options.idleMs);
  const idleBytes = process.memoryUsage.rss();
  globalThis.gc?.();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return { startBytes, peakBytes, idleBytes, liveBytes: heapUsed + arrayBuffers, cpuMs };
}

async function increment(): Promise<null> {
  for (let done = 0; done < options.writes; done += INCREMENTS_AT_ONCE) {
    await Promise.all(Array.from({ length: INCREMENTS_AT_ONCE }, (_, i) => store.increment(keyOf(i))));
  }
  return null;
}

/** This step closes the store, so that the next start is a clean one. */
async function start(): Promise<StepResults["start"]> {
  const count = Number(await store.get(keyOf(0)));
  const result = { ms: performance.now(), cpuMs: ownCpuMicros() / 1000 };
  if (count !== options.writes / KEYS) throw new Error(`a counter is ${count} instead of ${options.writes / KEYS}`);
  await store.close();
  return result;
}

/** Keys have 30 bytes, and are written in a scattered order. */
const largeKeyOf = (write: number): string => `k/${String((write * 7919) % options.writes).padStart(28, "0")}`;

/** Writes `writes` different keys, and closes the store. */
async function load(): Promise<null> {
  await putAll([store], options.writes, (clerk, i) => clerk.put(largeKeyOf(i), LARGE_VALUE));
  await store.close();
  return null;
}

/** A short program: it reads the last key of the load, and closes the store. */
async function visit(): Promise<StepResults["visit"]> {
  const value = await store.get(largeKeyOf(options.writes - 1));
  const ms = performance.now();
  if (value !== LARGE_VALUE) throw new Error("the last key of the load is missing");
  await store.close();
  return { ms, closeMs: performance.now() - ms };
}

const STEPS = { put, increment, start, load, visit };
writeSync(1, JSON.stringify(await STEPS[name]()));
process.exit();

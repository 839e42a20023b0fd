/**
 * A probe that Node's `--import` loads into a node's process. It tracks the pauses of the event loop, and measures memory and
 * CPU time on request. The parent process requests and receives the readings over IPC.
 */
import { readFileSync } from "node:fs";
import { PerformanceObserver, type PerformanceEntry } from "node:perf_hooks";

import { ownCpuMicros } from "./figures.js";

export type Measure = "pause" | "memory" | "cpu";

/** The longest pause since the last reading, in milliseconds. */
export interface Pause {
  readonly ms: number;
  /** The longest pause without the time spent waiting for a core, which is the node's longest uninterrupted work. */
  readonly ownMs: number;
  /** The longest pause without the wait for a core and without garbage collection. */
  readonly withoutGcMs: number;
}

/** An interval in which the timer of the probe was overdue. */
interface Gap {
  readonly from: number;
  readonly to: number;
  readonly ms: number;
  readonly ownMs: number;
}

/** A process's memory, in bytes. */
export interface Memory {
  readonly resident: number;
  /** V8's heap plus external buffers. */
  readonly used: number;
}

export interface Readings {
  readonly pause: Pause;
  /** The memory after garbage collection. */
  readonly memory: Memory;
  /** The CPU time of all threads since the start, in microseconds. */
  readonly cpu: number;
}

const TICK_MS = 5;
/** The probe collects garbage several times, because a collection frees some memory only afterwards. */
const COLLECTIONS = 3;
const REST_MS = 300;

/** Shorter delays are the jitter of the timer. */
const MIN_GAP_MS = 1;

const gaps: Gap[] = [];
const collections: PerformanceEntry[] = [];

/** Returns how long this thread has waited for a core in total, or 0 on a system without /proc. */
function waitedMs(): number {
  try {
    return Number(readFileSync("/proc/self/schedstat", "latin1").split(" ")[1]) / 1e6;
  } catch {
    return 0;
  }
}

function watchPauses(): void {
  let last = performance.now();
  let waited = waitedMs();
  const timer = setInterval(() => {
    const now = performance.now();
    const waitedNow = waitedMs();
    const ms = Math.max(0, now - last - TICK_MS);
    const ownMs = Math.max(0, ms - (waitedNow - waited));
    if (ms >= MIN_GAP_MS) gaps.push({ from: last, to: now, ms, ownMs });
    last = now;
    waited = waitedNow;
  }, TICK_MS);
  timer.unref();
  new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ entryTypes: ["gc"] });
}

async function takePause(): Promise<Pause> {
  // The timer must see a pause that has just ended, and Node reports a collection two iterations of the event loop late.
  const until = performance.now();
  for (let i = 0; i < 3; i++) await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  const pause = { ms: 0, ownMs: 0, withoutGcMs: 0 };
  for (const { from, to, ms, ownMs } of gaps.splice(0, gaps.findLastIndex((gap) => gap.from < until) + 1)) {
    let gcMs = 0;
    while ((collections[0]?.startTime ?? Infinity) < to) {
      const { startTime, duration } = collections.shift() as PerformanceEntry;
      if (startTime >= from) gcMs += duration;
    }
    pause.ms = Math.max(pause.ms, ms);
    pause.ownMs = Math.max(pause.ownMs, ownMs);
    // A collection waits for a core too. Scaling avoids subtracting that time twice.
    pause.withoutGcMs = Math.max(pause.withoutGcMs, ownMs * (1 - gcMs / ms));
  }
  return pause;
}

async function measureMemory(): Promise<Memory> {
  // Drop the probe's own records, so that they do not count as the node's memory.
  gaps.length = collections.length = 0;
  for (let i = 0; i < COLLECTIONS; i++) {
    (globalThis as { gc?: () => void }).gc?.();
    await new Promise((resolve) => setTimeout(resolve, REST_MS));
  }
  const { rss, heapUsed, external } = process.memoryUsage();
  return { resident: rss, used: heapUsed + external };
}

// Without an IPC channel there is no parent to request readings.
if (process.send !== undefined) {
  watchPauses();
  process.on("message", (measure: Measure) => {
    if (measure === "pause") void takePause().then((pause) => process.send?.({ pause }));
    else if (measure === "cpu") process.send?.({ cpu: ownCpuMicros() });
    else if (measure === "memory") void measureMemory().then((memory) => process.send?.({ memory }));
  });
  // The listener must not keep a node alive whose start has failed, or the parent would wait for it.
  process.channel?.unref();
}

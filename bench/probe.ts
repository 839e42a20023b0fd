/**
 * Runs inside a node before its program, see `--import` of Node.js: measures the pauses of its event loop, and its memory
 * when it is asked. Readings go over the channel to the process that has started the node.
 */
import { readFileSync } from "node:fs";
import { PerformanceObserver, type PerformanceEntry } from "node:perf_hooks";

import { ownCpuMicros } from "./figures.js";

export type Measure = "pause" | "memory" | "cpu";

/** The longest pause since the last measure, in milliseconds. */
export interface Pause {
  readonly ms: number;
  /** The longest without the time in which other processes had all cores: what the node itself did in one go. */
  readonly ownMs: number;
  /** The longest pause with neither that time nor garbage collection. */
  readonly withoutGcMs: number;
}

/** An interval in which the timer of the probe was overdue. */
interface Gap {
  readonly from: number;
  readonly to: number;
  readonly ms: number;
  readonly ownMs: number;
}

/** In bytes. */
export interface Memory {
  readonly resident: number;
  /** The heap of V8 and the buffers beside it. */
  readonly used: number;
}

export interface Readings {
  readonly pause: Pause;
  /** After a collection. */
  readonly memory: Memory;
  /** The CPU time of all threads since the start, in microseconds. */
  readonly cpu: number;
}

const TICK_MS = 5;
/** A collection finishes some of its work later. */
const COLLECTIONS = 3;
const REST_MS = 300;

/** Shorter delays are the jitter of the timer. */
const MIN_GAP_MS = 1;

const gaps: Gap[] = [];
const collections: PerformanceEntry[] = [];

/** How long this thread has waited for a core; 0 where the system does not say. */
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
  // The records of the probe are not the node's memory.
  gaps.length = collections.length = 0;
  for (let i = 0; i < COLLECTIONS; i++) {
    (globalThis as { gc?: () => void }).gc?.();
    await new Promise((resolve) => setTimeout(resolve, REST_MS));
  }
  const { rss, heapUsed, external } = process.memoryUsage();
  return { resident: rss, used: heapUsed + external };
}

// Nobody asks where no other process has started this one.
if (process.send !== undefined) {
  watchPauses();
  process.on("message", (measure: Measure) => {
    if (measure === "pause") void takePause().then((pause) => process.send?.({ pause }));
    else if (measure === "cpu") process.send?.({ cpu: ownCpuMicros() });
    else if (measure === "memory") void measureMemory().then((memory) => process.send?.({ memory }));
  });
}

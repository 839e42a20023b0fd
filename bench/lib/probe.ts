/**
 * The benchmarks' probe, which Node's `--import` loads into a node's process. It tracks the pauses of the event loop,
 * and measures memory and CPU time on request. The parent process requests and receives the readings over IPC.
 */
import { readFileSync } from "node:fs";

import { answer } from "./capacity/ipc.js";
import { ownCpuMicros } from "./figures.js";

export type Measure = "pause" | "memory" | "cpu";

/** The longest pause since the last reading, in milliseconds. It includes garbage collection. */
export interface Pause {
  readonly ms: number;
  /** The longest pause without the time spent waiting for a core, which is the node's longest uninterrupted work. */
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

const NO_PAUSE: Pause = { ms: 0, ownMs: 0 };
let longest = NO_PAUSE;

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
    longest = { ms: Math.max(longest.ms, ms), ownMs: Math.max(longest.ownMs, ownMs) };
    last = now;
    waited = waitedNow;
  }, TICK_MS);
  timer.unref();
}

async function takePause(): Promise<Pause> {
  // The timer must see a pause that has just ended.
  await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  const pause = longest;
  longest = NO_PAUSE;
  return pause;
}

async function measureMemory(): Promise<Memory> {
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
  answer("pause", takePause);
  answer("cpu", ownCpuMicros);
  answer("memory", measureMemory);
  // The listeners must not keep a node alive whose start has failed, or the parent would wait for it.
  process.channel?.unref();
}

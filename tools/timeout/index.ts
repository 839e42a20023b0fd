// A timeout for tests and simulated runs. It does not count scheduling delay, the time in which a thread is runnable
// but waits for a core.
//
// A run in virtual time has the same result on a busy machine, so its timeout must not depend on the load. A limit on
// CPU time would miss a run that hangs while idle. Only Linux reports the delay; on other systems this is a wall-clock
// timeout.

import { readdirSync, readFileSync } from "node:fs";
import inspector from "node:inspector";

// A simulation or a test may replace the globals.
const { setInterval, clearInterval } = globalThis;
const now = performance.now.bind(performance);

const SAMPLES_PER_LIMIT = 20;
const NS_PER_MS = 1e6;

/** Whether a debugger can attach to this process, and so pause it for any time. */
export function isDebugged(): boolean {
  return inspector.url() !== undefined;
}

/**
 * Calls `onExpired` once the process `pid` and its descendants have been running or idle for a little more than
 * `limitMs`. Returns a function that cancels the timeout. Time under a debugger does not count.
 */
export function setRunTimeout(onExpired: () => void, limitMs: number, pid: number = process.pid): () => void {
  let spentMs = 0;
  // Most runs end before the first sample, and so read no file.
  let last: Sample | undefined;
  const timer = setInterval(() => {
    const sample: Sample = { atMs: now(), delays: new Map(delaysOf(String(pid))) };
    if (last !== undefined && !isDebugged()) spentMs += spentBetween(last, sample);
    last = sample;
    if (spentMs < limitMs) return;
    clearInterval(timer);
    onExpired();
  }, limitMs / SAMPLES_PER_LIMIT);
  return () => clearInterval(timer);
}

interface Sample {
  readonly atMs: number;
  /** The total scheduling delay in milliseconds, by thread id. */
  readonly delays: ReadonlyMap<string, number>;
}

/** Any thread may hold up the run, so the longest delay is deducted. */
function spentBetween(first: Sample, second: Sample): number {
  const delays = [...second.delays].map(([thread, ms]) => ms - (first.delays.get(thread) ?? 0));
  return Math.max(0, second.atMs - first.atMs - Math.max(0, ...delays));
}

function* delaysOf(pid: string): Generator<[thread: string, ms: number]> {
  for (const thread of orEmpty(() => readdirSync(`/proc/${pid}/task`))) {
    const numbersIn = (file: string): string[] =>
      orEmpty(() => readFileSync(`/proc/${pid}/task/${thread}/${file}`, "latin1").match(/\d+/g) ?? []);
    const [, delayNs = 0] = numbersIn("schedstat");
    yield [thread, Number(delayNs) / NS_PER_MS];
    for (const child of numbersIn("children")) yield* delaysOf(child);
  }
}

/** A read fails if the thread has just ended, or if the system has no such file. */
function orEmpty(read: () => string[]): string[] {
  try {
    return read();
  } catch {
    return [];
  }
}

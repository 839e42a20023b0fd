// What the parts of a queue share: its Clerk, its keys, and its source of time.

import { hostname } from "node:os";

import { coreOf, newLeaseId, type Clerk } from "../kvraft/internal.js";
import {
  emitWarning,
  getOrMake,
  Internal,
  sleepOn,
  type CallOptions,
  type Clock,
  type Runtime,
} from "../runtime/index.js";
import { Layout } from "./layout.js";
import { Names } from "./names.js";
import type { WorkSettings } from "./options.js";
import type { Reporter } from "./reporter.js";

export interface QueueContext {
  readonly name: string;
  readonly kv: Clerk;
  readonly keys: Layout;
  readonly names: Names;
  readonly runtime: Runtime;
}

/** What all the shifts of a worker share. */
export interface WorkerContext extends QueueContext {
  readonly settings: WorkSettings;
  readonly reporter: Reporter;
  /** Calls the handler in the async context of `work`. */
  readonly callHandler: WorkSettings["handler"];
  /**
   * `busy` counts the handlers that run. The dispatcher keeps to the concurrency too, but it prefetches, and cannot see
   * a handler that goes on after `finish`, or after its lease.
   */
  readonly slots: { busy: number; onFree: () => void };
  /** Aborts when the worker must start no further task. */
  readonly closing: AbortSignal;
}

/** The program's own timers, which fake timers and the simulator replace. */
const PROGRAM_CLOCK: Clock = {
  now: () => performance.now(),
  sleep: (ms, signal) => sleepOn(PROGRAM_CLOCK, ms, signal),
  setTimeout: (run, ms) => setTimeout(run, Math.min(ms, 2 ** 31 - 1)),
  clearTimeout: (timer) => clearTimeout(timer as NodeJS.Timeout),
  [Internal.afterMicrotasks]: (run) => void Promise.resolve().then(run),
};

/** For a wrapper or a copy of a Clerk, whose runtime is out of reach. */
const PROGRAM_RUNTIME: Runtime = {
  clock: PROGRAM_CLOCK,
  random: { next: () => Math.random(), int: (low, high) => low + Math.floor(Math.random() * (high - low + 1)) },
  timeOfDay: () => Date.now(),
  warn: emitWarning,
  hostname: hostname(),
  pid: process.pid,
};

const namesByClerk = new WeakMap<Clerk, Names>();

export function contextOf(kv: Clerk, name: string): QueueContext {
  const runtime = coreOf(kv)?.runtime ?? PROGRAM_RUNTIME;
  // A lease's id has 52 random bits.
  const names = getOrMake(namesByClerk, kv, () => new Names(newLeaseId(runtime).toString(36)));
  return { name, kv, runtime, names, keys: new Layout(name) };
}

/** The options of a worker's own calls. They wait out an outage, even on a Clerk with a default timeout. */
export function untilAborted(signal: AbortSignal): CallOptions & { readonly signal: AbortSignal } {
  return { signal, timeoutMs: Infinity };
}

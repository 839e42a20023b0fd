// `Runtime` and its parts: the clock, the randomness and the facts about the process that kvraft's code gets by
// injection. real.ts implements them for production, and the simulator with virtual time and a seed.

import * as Internal from "./internal-keys.js";

/** A pending timer. Opaque: hand it back to the clock that made it. */
export type TimerHandle = object;

/** A monotonic clock with timers. The deterministic modules read no other clock. */
export interface Clock {
  /** Milliseconds since an arbitrary start; never goes back. May have a fraction. */
  now(): number;
  /** Resolves after `ms` milliseconds; rejects at once with the signal's reason when it is aborted. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** Runs `fn` once after `ms` milliseconds. Timers due at the same time run in the order in which they were set. */
  setTimeout(fn: () => void, ms: number): TimerHandle;
  /** Cancels a timer. Does nothing if it has already fired or been cancelled. */
  clearTimeout(handle: TimerHandle): void;
  /**
   * @internal Present if the clock follows a test runner's fake timers. Only the clock of an in-memory store does so,
   * because tests open such stores.
   */
  readonly [Internal.fake]?: FakeTime;
  /** @internal Calls `fn` once no microtask is left. Without it, time/after-microtasks.ts uses `process.nextTick`. */
  [Internal.afterMicrotasks]?(fn: () => void): void;
}

/**
 * @internal The part of a clock that follows a test runner's fake timers (time/following-clock.ts). The clock stands
 * still until the test advances the fake time, and then jumps ahead. That jump is called a skip.
 */
export interface FakeTime {
  /** A clock that ignores fake timers. */
  readonly realClock: Clock;
  /** Whether the clock has ever followed fake timers, even if they are off now. */
  hasEverFollowed(): boolean;
  /**
   * Makes the test runner stop at the time that `timeOf` returns, such as a call's deadline, even if the test advances
   * the fake time beyond it. The store can then act at that time. The result of `timeOf` may change. Returns a function
   * that removes the alarm.
   */
  addAlarm(timeOf: () => number): () => void;
  /** Calls `listener` after each skip, before the overdue timers fire. Returns a function that removes it. */
  onSkip(listener: () => void): () => void;
  /**
   * The client calls this for each of the test's calls, to report that the fake timers which are on now belong to this
   * store's test. Until then the clock sets no alarm on those timers, because they may belong to another test.
   */
  onCall(): void;
  /** Returns a promise if the time has just skipped. A new call must wait for it, in order to see the effects. */
  pendingSettling(): Promise<void> | undefined;
}

/** @internal A function to call between the steps of a load. It throws HeapTooSmallError before V8 runs out of heap. */
type HeapCheck = () => void;

/** A source of pseudo-random numbers. */
export interface Random {
  /** Uniform in [0, 1). */
  next(): number;
  /** A uniform integer between `lo` and `hi`, both ends included. */
  int(lo: number, hi: number): number;
  /**
   * Returns an independent stream named `name`. It depends on the seed, the name and how often that name was forked
   * before, but not on the numbers taken from the parent. So removing one consumer of randomness does not change the
   * others' streams.
   */
  fork?(name: string): Random;
}

/** Describes a call of a Clerk to a tracer. */
export interface TracedCall {
  /** The name of the method, such as "put". */
  readonly method: string;
  /** The key, the prefix, or the name of the lock, if the call has one. */
  readonly key: string | undefined;
}

/** Observes the calls of Clerks. A `TracingChannel` of node:diagnostics_channel has this shape. */
export interface CallTracer {
  readonly hasSubscribers: boolean;
  tracePromise(run: () => Promise<unknown>, call: TracedCall): Promise<unknown>;
}

/**
 * Returns a line for each operation that is waiting, so that a stuck simulation can say what it waits for. A component
 * registers it with `Runtime.describeWaiting`.
 */
export interface WaitReporter {
  (): string[];
  /**
   * @internal How long the oldest of those operations has waited. It is absent if waiting is normal for them, as for a
   * service that waits for the next committed entry.
   */
  [Internal.waitedMs]?: () => number;
  /**
   * @internal Only the reporter of a simulated network has this. It describes the last calls that the network could not
   * serve, which may explain why the simulation is stuck.
   */
  [Internal.refusals]?: () => string[];
}

/**
 * All sources of nondeterminism that the protocol modules may use, and what else they may know of their process. A
 * simulation injects its own.
 */
export interface Runtime {
  readonly clock: Clock;
  readonly random: Random;
  /**
   * Optional. Runs `fn` after all I/O callbacks of the current event-loop turn, so that work from all connections can
   * be batched. Without it, a turn is one message and the microtasks that it triggers.
   */
  atTickEnd?(fn: () => void): void;
  /**
   * Optional. Returns cryptographically random bytes. A custom runtime on a real network must provide it, because
   * authentication with the shared secret depends on it. Without it, the bytes come from `random`.
   */
  randomBytes?(count: number): Uint8Array;
  /**
   * Optional. Returns the wall-clock time in milliseconds since 1970. Use it only for calendar schedules: it may jump,
   * and differs between machines. Without it, the time of `clock` is used.
   */
  timeOfDay?(): number;
  /**
   * Optional. Returns the total milliseconds for which the system was suspended and `clock` stood still, as it does on
   * Linux. Leases count that time, so that a lock's `signal` aborts on resume.
   */
  suspendedMs?(): number;
  /** @internal Returns the time since the machine has booted. Soon after that, its wall clock may not be set yet. */
  readonly [Internal.uptimeMs]?: () => number;
  /** Optional. Reports a problem that no call can return and for which the program has set no handler. */
  warn?(message: string): void;
  /** Optional. Observes each call of a Clerk. `realRuntime` has the tracing channel "kvraft:call". */
  readonly tracer?: CallTracer;
  /** Optional. The name of this machine. With it, the key of each lock names the host and the process that hold it. */
  readonly hostname?: string;
  /**
   * @internal Counts the periodic jobs (`Clerk.every`) that this process runs in the store, by name. Starting a second
   * job of the same name causes a warning.
   */
  readonly [Internal.runningJobs]?: Map<string, number>;
  /** @internal Counts the calls, watches and jobs that keep the process alive, if this runtime's timers do not. */
  readonly [Internal.processRef]?: { readonly count: number; ref(): void; unref(): void };
  /** Optional. The id of this process. */
  readonly pid?: number;
  /** Optional. The maximum heap size for this process's objects and strings, in bytes. */
  readonly heapBytes?: number;
  /**
   * @internal Begins to guard the loading of a state (memory/heap-guard.ts). `progress` returns the fraction that has
   * been loaded, and `followingBytes` the size of the log that is still to be replayed.
   */
  readonly [Internal.guardHeap]?: (progress?: () => number, followingBytes?: () => number) => HeapCheck;
  /**
   * @internal Returns an error if the caller is simulated code, which must not reach a real store. Its run then fails.
   */
  readonly [Internal.refuseSimulated]?: () => Error | undefined;
  /** @internal Starts an incremental garbage collection. */
  readonly [Internal.collectGarbage]?: () => unknown;
  /** Optional. The memory of the machine in bytes, or the container's limit if that is less. */
  readonly memoryBytes?: number;
  /**
   * Simulation only. Registers a function, such as a `WaitReporter`, that describes the operations that wait for
   * something other than a timer. The simulation calls it only if it is stuck. Returns a function that unregisters it.
   */
  describeWaiting?(reporter: () => string[]): () => void;
  /**
   * @internal Simulation only. Makes the apply loop pause for `pauseMs` after `work` units of work. A low value lets a
   * simulation test these pauses with small entries, which would normally be applied without a pause.
   */
  readonly [Internal.applySlice]?: { readonly work: number; readonly pauseMs: number } | undefined;
  /**
   * @internal Simulation only. The newest cluster version that this process supports, if it stands for a later release.
   */
  readonly [Internal.newestClusterVersion]?: number | undefined;
  /**
   * Simulation only. Notes a number in the run's hash. That hash sums up the events of a simulation, so that two runs
   * can be compared.
   */
  note?(value: number): void;
}

/** The timeout and cancellation options that every asynchronous call accepts. */
export interface CallOptions {
  /** Ends the call with an AbortError. */
  signal?: AbortSignal;
  /** Ends the call with a TimeoutError after this many milliseconds of the runtime's clock. Default: wait forever. */
  timeoutMs?: number;
}

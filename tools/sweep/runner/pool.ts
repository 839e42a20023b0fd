// Spreads the seeds of the sweep over worker threads, and replaces a thread whose run is stuck.

import { Worker } from "node:worker_threads";

import { setRunTimeout } from "../../timeout/index.js";
import { INVARIANTS, type Outcome } from "../index.js";
import type { RunCode } from "./code-watch.js";
import { checkSeed, type Assignment, type CheckOptions } from "./judge.js";

export interface PoolOptions extends CheckOptions {
  /** The number of worker threads. With 1, the seeds run in the calling thread. */
  readonly workers: number;
  /**
   * A run that takes longer than this, not counting waits for a core, is reported as stuck, and its thread is ended.
   */
  readonly stuckMs: number;
  readonly signal: AbortSignal;
  /** Once this is true, no more seeds start. Those that have started still end, so that a stuck one is reported. */
  readonly isTimeUp?: () => boolean;
  readonly onOutcome: (outcome: Outcome) => void;
  /** Called at the end with each worker thread's code coverage. The calling thread is not covered. */
  readonly onCode?: ((code: RunCode) => void) | undefined;
}

const WORKER = new URL("./worker.js", import.meta.url);
const WATCHED_WORKER = new URL("./watched-worker.js", import.meta.url);

/** Seeds handed to a thread at once: few enough that all end at about the same time. */
const CHUNK = 16;

/** The invariant that a run violates if it never finishes. */
export const STUCK = "every run ends";

/** Runs every seed once, in no particular order. Stops early if `signal` is aborted. */
export async function runSeeds(seeds: Iterator<number>, options: PoolOptions): Promise<void> {
  if (options.workers > 1) {
    await Promise.all(Array.from({ length: options.workers }, () => new PoolWorker(seeds, options).work()));
    return;
  }
  for (let next = seeds.next(); next.done !== true && !options.signal.aborted; next = seeds.next()) {
    options.onOutcome(await checkSeed(next.value, options));
    if (options.isTimeUp?.()) return;
  }
}

/** A worker thread and its assigned seeds. */
class PoolWorker {
  readonly #seeds: Iterator<number>;
  readonly #options: PoolOptions;
  #worker: Worker | null = null;
  /** The seeds whose outcomes the thread has not reported yet, in the order in which it runs them. */
  #assigned: number[] = [];
  #cancelTimeout: () => void = () => {};
  /** Once this is set, the pool does not wait for further messages from the thread. */
  #isOver = false;
  #finish: () => void = () => {};
  #fail: (error: Error) => void = () => {};

  constructor(seeds: Iterator<number>, options: PoolOptions) {
    this.#seeds = seeds;
    this.#options = options;
  }

  async work(): Promise<void> {
    const { signal } = this.#options;
    const onAbort = (): void => this.#finish();
    try {
      await new Promise<void>((resolve, reject) => {
        this.#finish = resolve;
        this.#fail = reject;
        signal.addEventListener("abort", onAbort, { once: true });
        this.#next();
      });
    } finally {
      this.#isOver = true;
      signal.removeEventListener("abort", onAbort);
      this.#cancelTimeout();
      if (this.#worker !== null) await this.#tellCode(this.#worker);
      await this.#worker?.terminate();
    }
  }

  /** Asks the thread for its code coverage, and passes that to `onCode`. */
  async #tellCode(worker: Worker): Promise<void> {
    const { onCode } = this.#options;
    if (onCode === undefined) return;
    await new Promise<void>((resolve) => {
      worker.on("message", ({ code }: { readonly code?: RunCode }) => {
        if (code === undefined) return;
        onCode(code);
        resolve();
      });
      worker.once("exit", () => resolve());
      worker.postMessage("code");
    });
  }

  #next(): void {
    while (this.#assigned.length < CHUNK) {
      const { value, done } = this.#seeds.next();
      if (done === true) break;
      this.#assigned.push(value);
    }
    if (this.#assigned.length === 0 || this.#options.signal.aborted) return this.#finish();
    const { checkDeterminism, engine, nodes, shards, fleet } = this.#options;
    const assignment: Assignment = { seeds: this.#assigned, checkDeterminism, engine, nodes, shards, fleet };
    this.#thread().postMessage(assignment);
    this.#watch();
  }

  #thread(): Worker {
    if (this.#worker !== null) return this.#worker;
    const worker = new Worker(this.#options.onCode === undefined ? WORKER : WATCHED_WORKER);
    worker.on("message", (outcome: Outcome) => {
      if (this.#isOver) return;
      this.#assigned.shift();
      this.#options.onOutcome(outcome);
      if (this.#options.isTimeUp?.()) {
        this.#finish();
      } else if (this.#assigned.length === 0) {
        this.#next();
      } else {
        this.#watch();
      }
    });
    // One cause is an unhandled promise rejection in the run.
    worker.on("error", (error) => void this.#giveUp(INVARIANTS.error, String(error)));
    this.#worker = worker;
    return worker;
  }

  #watch(): void {
    const { stuckMs } = this.#options;
    this.#cancelTimeout();
    this.#cancelTimeout = setRunTimeout(() => {
      void this.#giveUp(STUCK, `it has not ended within ${stuckMs / 1000} s of wall time`);
    }, stuckMs);
  }

  /** Abandons the thread: its current seed counts as failed, and a new thread takes over the rest. */
  async #giveUp(rule: string, message: string): Promise<void> {
    const worker = this.#worker;
    if (this.#isOver || worker === null) return;
    this.#worker = null;
    this.#cancelTimeout();
    try {
      await worker.terminate();
      const seed = this.#assigned.shift() as number;
      const violation = { rule, message, atMs: 0, seq: 0 };
      const figures = { hash: "", events: 0, steps: 0, simulatedMs: 0, operations: 0, unanswered: 0, coverage: {} };
      this.#options.onOutcome({ seed, ok: false, violation, ...figures });
      this.#next();
    } catch (error) {
      this.#fail(error as Error);
    }
  }
}

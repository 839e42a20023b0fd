import { Backoff, InvalidArgumentError, isCount, KvraftError, mustBe, onAbort } from "../runtime/index.js";
import { refusal, untilLimit, type CallOptions, type Runtime } from "../runtime/index.js";
import { checkTtl, LEAST_KEPT_MS } from "./lease.js";
import type { Line, Place } from "./lock.js";

/** One run of a job. */
export interface Run {
  /** When its period began, in milliseconds since 1970: each period has another one, and a run that is repeated has the same. */
  readonly dueMs: number;
  /** Grows with every process that takes over: let what the job changes refuse lower ones. */
  readonly token: number;
  /** Aborted when another process may soon run the job in this one's place. */
  readonly signal: AbortSignal;
}

export interface EveryOptions {
  /** Periods begin so long after midnight UTC, or after a multiple of the period since 1970. Default 0. */
  readonly offsetMs?: number;
  /** When the process that runs the job dies, another one takes over after this time. Default 10 s. */
  readonly ttlMs?: number;
  /**
   * Told what the job has thrown. It runs again after a pause, perhaps in another process. Default: nobody is told, this process
   * takes no further part, and the error is an unhandled rejection, which ends a Node process.
   */
  readonly onError?: (error: unknown) => void;
}

/** A job that this process takes part in. */
export interface Repeated extends AsyncDisposable {
  /** Waits until a run that is under way has ended, and leaves the job to the other processes. After a timeout or an abort the run continues. */
  close(options?: CallOptions): Promise<void>;
}

export interface EveryStore {
  readonly runtime: Runtime;
  readonly line: Line;
  /** The last period that is done. */
  read(): Promise<{ readonly value: string; readonly version: number } | null>;
  /** Only where that has not changed since. */
  write(value: string, version: number): Promise<unknown>;
}

const FIRST_PAUSE_MS = 500;
const LONGEST_PAUSE_MS = 60_000;
/** The time of day may jump, so it is looked at again. */
const LOOK_MS = 10_000;

/**
 * Runs a job once in each period, in one of all processes that do this. The first in line runs it and writes down each period that
 * is done; when it dies, the next one continues behind that. The time of day decides when a period begins, and never whether it
 * is run once: only the store does.
 */
export class Repeater implements Repeated {
  readonly #store: EveryStore;
  readonly #periodMs: number;
  readonly #job: (run: Run) => unknown;
  readonly #options: EveryOptions;
  readonly #closing = new AbortController();
  /** Aborted when there is no reason any more to wait for the next period. */
  #rest = new AbortController();
  readonly #ended: Promise<void>;

  constructor(store: EveryStore, periodMs: number, job: (run: Run) => unknown, options: EveryOptions) {
    const { ttlMs, offsetMs = 0 } = options;
    for (const [name, value, least] of [["periodMs", periodMs, 1] as const, ["offsetMs", offsetMs, 0] as const]) {
      if (isCount(value) && value >= least) continue;
      throw new InvalidArgumentError(`${name} must be a whole number of milliseconds from ${least} on, not ${value}`);
    }
    if (typeof job !== "function") throw mustBe("the job", "a function", job);
    if (ttlMs !== undefined) checkTtl(ttlMs, LEAST_KEPT_MS);
    this.#store = store;
    this.#periodMs = periodMs;
    this.#job = job;
    this.#options = options;
    this.#ended = this.#takePart();
  }

  async close(options: CallOptions = {}): Promise<void> {
    const refused = refusal("close", options);
    if (refused) throw refused;
    this.#closing.abort();
    this.#rest.abort();
    await untilLimit(this.#store.runtime.clock, "close", options, this.#ended);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #takePart(): Promise<void> {
    const { runtime, line } = this.#store;
    const { ttlMs, onError } = this.#options;
    const pauses = new Backoff(runtime.random, FIRST_PAUSE_MS, LONGEST_PAUSE_MS);
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        const lock = (await line.enter("", { signal, ...(ttlMs !== undefined && { ttlMs }) }, true)) as Place;
        try {
          await this.#lead(lock, () => pauses.reset());
        } finally {
          await lock.release();
        }
      } catch (caught) {
        if (isEnd(caught, signal)) return;
        const error = caught instanceof JobFailure ? caught.cause : caught;
        if (onError === undefined) throw error;
        onError(error);
        await runtime.clock.sleep(pauses.next(), signal).catch(() => {});
      }
    }
  }

  /** Runs the job as long as this process is the first in line. */
  async #lead(lock: Place, onDone: () => void): Promise<void> {
    const rest = (this.#rest = new AbortController());
    const forget = onAbort(lock.signal, () => rest.abort());
    try {
      if (!lock.signal.aborted && !this.#closing.signal.aborted) await this.#runDue(lock, rest, onDone);
    } finally {
      forget();
    }
  }

  /** Until `rest` is aborted. */
  async #runDue(lock: Place, rest: AbortController, onDone: () => void): Promise<void> {
    const { token, signal } = lock;
    while (!rest.signal.aborted) {
      const last = await this.#store.read();
      if (last === null || !/^-?\d+$/.test(last.value)) {
        // Nobody was there when the present period began.
        await this.#store.write(String(this.#beginOf(this.#now())), last?.version ?? 0);
        continue;
      }
      const dueMs = this.#beginOf(Number(last.value)) + this.#periodMs;
      if (!(await this.#until(dueMs, rest.signal))) return;
      // A process that slept meanwhile may have lost its place, and another one may have done this period.
      if (!(await lock.isStillHeld(signal))) return;
      try {
        await this.#job({ dueMs, token, signal });
      } catch (error) {
        // A job that was told to stop may throw to say so.
        if (!signal.aborted) throw new JobFailure("the job has failed", { cause: error });
      }
      if (signal.aborted) return;
      await this.#store.write(String(dueMs), last.version);
      onDone();
    }
  }

  /** Of the period in which that is. */
  #beginOf(timeMs: number): number {
    const { offsetMs = 0 } = this.#options;
    return Math.floor((timeMs - offsetMs) / this.#periodMs) * this.#periodMs + offsetMs;
  }

  #now(): number {
    const { runtime } = this.#store;
    return runtime.timeOfDay?.() ?? runtime.clock.now();
  }

  /** False: the rest was ended. */
  async #until(timeMs: number, signal: AbortSignal): Promise<boolean> {
    for (let leftMs = timeMs - this.#now(); leftMs > 0; leftMs = timeMs - this.#now()) {
      await this.#store.runtime.clock.sleep(Math.min(leftMs, LOOK_MS), signal).catch(() => {});
      if (signal.aborted) return false;
    }
    return true;
  }
}

/** Wraps an error of the job, which may look like one of this client: the job can use another client that is closed. */
class JobFailure extends Error {}

/** The client was closed, or waiting for a turn was given up. */
function isEnd(error: unknown, closing: AbortSignal): boolean {
  if (!(error instanceof KvraftError)) return false;
  return error.code === "CLOSED" || error.code === "STOPPED" || (error.code === "ABORTED" && closing.aborted);
}

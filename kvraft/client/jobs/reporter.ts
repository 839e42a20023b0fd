// Reports the errors and delays of a periodic job (`Clerk.every`) to the program, through `onError` or in warnings.

import { emitWarning, KvraftError, realClockOf, visibleJson } from "../../../runtime/index.js";
import { ClockSkewError, describeMs } from "./clock.js";
import type { Schedule } from "./schedule.js";
import type { JobStore } from "./store.js";

/** A run is long once it has lasted both this many periods and this real time. */
const LONG_RUN_PERIODS = 3;
const LONG_RUN_MS = 60_000;
const SLOW_CLOSE_MS = 5000;

/** The codes of errors that no retry cures. An operator can cure most others, such as a missing permission. */
const FATAL_CODES = [
  "CORRUPT_LOG",
  "DATA_LOST",
  "ENCODE",
  "FORMAT_TOO_NEW",
  "HEAP_TOO_SMALL",
  "INVALID_ARGUMENT",
  "INVARIANT",
  "WRONG_DIRECTORY",
];

/** Wraps an error that the job's function threw, so that it is not taken for an error of the job's own store. */
export class JobFailure extends Error {}

/** A run has lost the job's lock for the second time or more, and no run has been recorded in between. */
export class RunLostAgain extends Error {}

const LOST_AGAIN =
  "it has lost its lock during two runs in a row, so it repeats the period after a backoff; if its function blocks " +
  "the event loop, raise ttlMs above that time or move the work to a worker thread, and otherwise check that the " +
  "store is reachable";

/** Returns the code of one of kvraft's errors, or "" for any other value. */
export const codeOf = (error: unknown): string => (error instanceof KvraftError ? error.code : "");

/** Whether no retry can cure an error of the store, so that the job should end in this process. */
export function isFatal(error: unknown): boolean {
  if (codeOf(error) !== "STOPPED") return FATAL_CODES.includes(codeOf(error));

  // A store that was stopped on purpose gives no `cause`, and the job keeps retrying. A store that has failed stays
  // down, with one exception: if its files had disappeared (FILES_GONE), it resumes when they come back.
  const { cause } = error as Error;
  return cause !== undefined && codeOf(cause) !== "FILES_GONE";
}

type Warning = "retry" | "repeat" | "run" | "close";

export class JobReporter {
  readonly #store: JobStore;
  readonly #onError: ((error: unknown) => void) | undefined;
  /** The warnings that have been given: of a store's error, a repeated period, a long run, and a slow `close`. */
  readonly #warned = new Set<Warning>();
  /** When the current run began, by the store's clock, which may follow fake timers, and by the real one. */
  #run: { readonly at: number; readonly realAt: number; readonly dueMs: number } | undefined;

  constructor(store: JobStore, onError: ((error: unknown) => void) | undefined) {
    this.#store = store;
    this.#onError = onError;
  }

  /** Reports a wrong clock. */
  reportSkew(what: string): void {
    const message = this.#named(what);
    if (this.#onError === undefined) {
      this.#store.runtime.warn?.(message);
    } else {
      // `onError` may throw or close the job, so it is deferred and does not run in the middle of a scheduling
      // decision.
      void Promise.resolve(new ClockSkewError(message)).then(this.#onError);
    }
  }

  /** Without `onError`, this rethrows the errors of the job's function and UNAVAILABLE, and warns of the others. */
  reportFailure(caught: unknown): void {
    if (caught instanceof RunLostAgain) return this.#warnOnce("repeat", LOST_AGAIN);
    const onError = this.#onError;
    const error = caught instanceof JobFailure ? caught.cause : caught;
    if (onError !== undefined) return onError(error);
    if (caught instanceof JobFailure || codeOf(error) === "UNAVAILABLE") throw error;

    // This warning is the only trace of the error. So unlike the others, it is emitted even if the runtime has no
    // `warn`.
    const { warn = emitWarning } = this.#store.runtime;
    if (isFatal(error)) {
      warn(this.#named(`it has ended in this process after ${String(error)}`));
    } else if (!this.#warned.has("retry")) {
      warn(this.#named(`it keeps retrying after ${String(error)}`));
    }
    this.#warned.add("retry");
  }

  /** Called when a run has been recorded. The next error of the store, or series of repeats, is then news again. */
  onRecorded(): void {
    this.#warned.delete("retry");
    this.#warned.delete("repeat");
  }

  onRunStart(dueMs: number): void {
    const { clock } = this.#store.runtime;
    this.#run = { at: clock.now(), realAt: realClockOf(clock).now(), dueMs };
  }

  onRunEnd(): void {
    this.#run = undefined;
  }

  /** Warns if the current run is long. */
  checkRun(schedule: Schedule): void {
    if (this.#run === undefined) return;
    const { clock } = this.#store.runtime;
    const realMs = realClockOf(clock).now() - this.#run.realAt;
    const periodMs = schedule.periodAfter(this.#run.dueMs) - this.#run.dueMs;
    if (realMs < LONG_RUN_MS || clock.now() - this.#run.at < LONG_RUN_PERIODS * periodMs) return;
    const advice = "give the calls in its function a timeout, or lengthen the period";
    this.#warnOnce("run", `a run has lasted ${describeMs(realMs)}, and later periods wait for it; ${advice}`);
  }

  /** Waits for `closing`, and warns if that is slow. */
  async watchClose(closing: Promise<void>): Promise<void> {
    const clock = realClockOf(this.#store.runtime.clock);
    const timer = clock.setTimeout(() => {
      const what =
        this.#run === undefined
          ? "the store; check that it is reachable"
          : "a run; if that run awaits close(), it waits for itself, so call close() there without await";
      this.#warnOnce("close", `close() has waited ${describeMs(SLOW_CLOSE_MS)} for ${what}`);
    }, SLOW_CLOSE_MS);
    await closing.finally(() => clock.clearTimeout(timer));
  }

  #warnOnce(kind: Warning, what: string): void {
    if (!this.#warned.has(kind)) this.#store.runtime.warn?.(this.#named(what));
    this.#warned.add(kind);
  }

  #named(what: string): string {
    return `job ${visibleJson(this.#store.name)}: ${what}`;
  }
}

// Reports a worker's errors and dead letters to the program, through its callbacks or in warnings, and retries after
// the errors of the store.

import { codeOf, isFatal } from "../kvraft/internal.js";
import { Backoff, visibleJson, visibleLine, type Runtime } from "../runtime/index.js";
import type { DeadLetter } from "./contract.js";
import { isClosed, textOf } from "./errors.js";
import { idOf, type TaskState } from "./layout.js";
import type { WorkSettings } from "./options.js";

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 2000;
/** A whole backlog may die at once, so a worker warns of dead letters at most this often. */
const DEATH_WARNING_MS = 60_000;

export class Reporter {
  readonly #name: string;
  readonly #runtime: Runtime;
  readonly #settings: WorkSettings;
  /** The kinds of error that have had their warning. */
  readonly #warned = new Set<string>();
  #deathWarnedAt = -Infinity;

  constructor(name: string, runtime: Runtime, settings: WorkSettings) {
    this.#name = name;
    this.#runtime = runtime;
    this.#settings = settings;
  }

  /** `task` is given for an error of the handler. */
  report(error: unknown, task?: TaskState): void {
    this.#reportAs(task === undefined ? `an error ${codeOf(error)}`.trim() : "a failed task", error, task);
  }

  reportInterruption(error: unknown, task: TaskState): void {
    this.#reportAs("a task that keeps being interrupted", error, task);
  }

  /** A call that is aborted because the worker closes has not failed either. */
  readonly reportUnlessClosed = (error: unknown): void => {
    if (!isClosed(error) && codeOf(error) !== "ABORTED") this.report(error);
  };

  reportDeath(letter: DeadLetter<never>): void {
    const { onDead } = this.#settings;
    if (onDead) return void this.#notify("onDead", () => onDead(letter));

    const nowMs = this.#runtime.clock.now();
    if (nowMs - this.#deathWarnedAt < DEATH_WARNING_MS) return;
    this.#deathWarnedAt = nowMs;
    this.#warn(
      `has made the task ${visibleJson(letter.id)} a dead letter; pass onDead to work to see them all: ${letter.error}`,
    );
  }

  #reportAs(kind: string, error: unknown, task: TaskState | undefined): void {
    const { onError } = this.#settings;
    if (onError) {
      return void this.#notify("onError", () => onError(error, task && { id: idOf(task), attempt: task.attempt }));
    }
    const which = task === undefined ? "" : `Task ${visibleJson(idOf(task))}: `;
    this.#warnOnce(kind, `${kind}; pass onError to work to see them all. ${which}${textOf(error)}`);
  }

  async #notify(name: string, callback: () => unknown): Promise<void> {
    try {
      await callback();
    } catch (thrown) {
      this.#warnOnce(name, `an error in its ${name}: ${textOf(thrown)}`);
    }
  }

  #warnOnce(kind: string, what: string): void {
    if (this.#warned.has(kind)) return;
    this.#warned.add(kind);
    this.#warn(`has met ${what}`);
  }

  #warn(what: string): void {
    this.#runtime.warn?.(`a worker of the queue ${visibleJson(this.#name)} ${visibleLine(what)}`);
  }

  /**
   * Makes a call until it succeeds, and reports its errors. An operator can cure most of them, such as a full disk or a
   * missing right. It rejects if `signal` aborts, if the Clerk is closed, or if no retry can help.
   */
  async retry<T>(signal: AbortSignal, call: () => Promise<T>): Promise<T> {
    let backoff: Backoff | undefined;
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (signal.aborted || isClosed(error) || isFatal(error)) throw error;
        this.report(error);
        backoff ??= new Backoff(this.#runtime.random, FIRST_RETRY_MS, MAX_RETRY_MS);
        await this.#runtime.clock.sleep(backoff.next(), signal);
      }
    }
  }
}

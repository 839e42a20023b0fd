// Reports a worker's errors to the program, through `onError` or in warnings, and retries after those of the store.

import { inspect, types } from "node:util";

import { codeOf, isFatal } from "../kvraft/internal.js";
import { Backoff, visibleJson, type Runtime } from "../runtime/index.js";
import { idOf, type TaskState } from "./layout.js";
import type { WorkSettings } from "./options.js";

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 2000;

/** Whether an error only means that the Clerk was closed. A lease or a lock then gives that as its cause. */
function isClosed(error: unknown): boolean {
  return codeOf(error) === "CLOSED" || (codeOf(error) !== "" && isClosed((error as Error).cause));
}

/** Returns the text of anything that a handler has thrown. */
export function textOf(error: unknown): string {
  const isPlain = typeof error === "object" && !types.isNativeError(error) && !(error instanceof Error);
  try {
    return isPlain ? inspect(error, { breakLength: Infinity }) : String(error);
  } catch {
    return "an error that cannot be converted to text";
  }
}

export class Reporter {
  readonly #name: string;
  readonly #runtime: Runtime;
  readonly #onError: WorkSettings["onError"];
  /** The kinds of error that have had their warning. */
  readonly #warned = new Set<string>();

  constructor(name: string, runtime: Runtime, onError: WorkSettings["onError"]) {
    this.#name = name;
    this.#runtime = runtime;
    this.#onError = onError;
  }

  /** `task` is given for an error of the handler. */
  report(error: unknown, task?: TaskState): void {
    if (!this.#onError) {
      const what = task === undefined ? `an error ${codeOf(error)}`.trim() : "a failed task";
      return this.#warnOnce(`${what}; pass onError to work to see them all`, error);
    }
    void this.#notify(error, task && { id: idOf(task), attempt: task.attempt });
  }

  readonly reportUnlessClosed = (error: unknown): void => (isClosed(error) ? undefined : this.report(error));

  async #notify(error: unknown, task: { id: string; attempt: number } | undefined): Promise<void> {
    try {
      await this.#onError?.(error, task);
    } catch (thrown) {
      this.#warnOnce("an error in its onError", thrown);
    }
  }

  #warnOnce(kind: string, error: unknown): void {
    if (this.#warned.has(kind)) return;
    this.#warned.add(kind);
    this.#runtime.warn?.(`a worker of the queue ${visibleJson(this.#name)} has met ${kind}: ${textOf(error)}`);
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

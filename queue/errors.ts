// The errors of a task, and their text.

import { inspect, types } from "node:util";

import { codeOf, MAX_TTL_MS } from "../kvraft/internal.js";
import { checkOptions, KvraftError, mustBe } from "../runtime/index.js";

/** Options of `TaskError`. */
export interface TaskErrorOptions {
  /** The delay before the next attempt in milliseconds, or false for none. NaN leaves the delay to `backoffMs`. */
  readonly retry?: number | false | undefined;
  readonly cause?: unknown;
}

/**
 * A handler throws this to say when its task may run again. It counts as a failure like any other error. Code
 * `TASK_FAILED`.
 *
 * @example
 * ```ts
 * if (response.status === 429) throw new TaskError("HTTP 429", { retry: 30_000 });
 * if (response.status === 400) throw new TaskError("HTTP 400", { retry: false });
 * ```
 */
export class TaskError extends KvraftError {
  static override kvraftName = "TaskError";
  /** False makes the task a dead letter at once. If it is undefined, the worker's `backoffMs` applies. */
  readonly retry: number | false | undefined;

  constructor(message: string, options: TaskErrorOptions = {}) {
    checkOptions("TaskError", options, ["retry", "cause"]);
    super("TASK_FAILED", message, options);
    const { retry = NaN } = options;
    if (retry !== false && typeof retry !== "number") throw mustBe("retry", "milliseconds, or false", retry);
    // A delay often comes from a header such as Retry-After, which may be missing or name a time that has passed.
    if (retry === false) this.retry = false;
    else this.retry = Number.isNaN(retry) ? undefined : Math.min(Math.max(Math.ceil(retry), 0), MAX_TTL_MS / 2);
  }
}

/** Whether an error only means that the Clerk was closed. A lease or a lock then gives that as its cause. */
export function isClosed(error: unknown): boolean {
  return codeOf(error) === "CLOSED" || (codeOf(error) !== "" && isClosed((error as Error).cause));
}

/** Whether a write was refused for lack of room, so that a smaller one may succeed. */
export function lacksRoom(error: unknown): boolean {
  return ["VALUE_TOO_LARGE", "STORE_FULL", "DISK_FULL"].includes(codeOf(error));
}

const MAX_TEXT_LENGTH = 1000;
/** The text of an error has at most this many of its causes, which may form a cycle. */
const MAX_CAUSES = 8;

/** Returns the text of anything that a handler has thrown, with its causes, in a form that the store takes. */
export function textOf(error: unknown): string {
  try {
    const errors = new Set([error]);
    for (const each of errors) {
      for (const cause of causesOf(each)) if (errors.size <= MAX_CAUSES) errors.add(cause);
    }
    // A long message must not crowd its causes out.
    const maxLength = Math.floor(MAX_TEXT_LENGTH / errors.size);
    const text = [...errors].map((each) => ownTextOf(each).slice(0, maxLength)).join("; caused by ");
    // The round trip through bytes replaces a lone surrogate, which no value may hold.
    return Buffer.from(text.slice(0, MAX_TEXT_LENGTH)).toString();
  } catch {
    return "an error that cannot be converted to text";
  }
}

const isError = (value: unknown): value is Error => types.isNativeError(value) || value instanceof Error;

function ownTextOf(error: unknown): string {
  return typeof error === "object" && !isError(error) ? inspect(error, { breakLength: Infinity }) : String(error);
}

function causesOf(error: unknown): unknown[] {
  if (!isError(error)) return [];
  const { cause, errors } = error as Partial<AggregateError>;
  return [...(cause === undefined ? [] : [cause]), ...(Array.isArray(errors) ? errors.slice(0, MAX_CAUSES) : [])];
}

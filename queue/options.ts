// Checks the options of the queue's calls, and fills in the defaults.

import { types } from "node:util";

import {
  checkCallback,
  checkTtl,
  DEFAULT_TTL_MS,
  isText,
  MAX_TTL_MS,
  MIN_KEEP_ALIVE_TTL_MS,
} from "../kvraft/internal.js";
import { CALL_OPTIONS, checkOptions, integer, InvalidArgumentError, mustBe, number } from "../runtime/index.js";
import type { AddOptions, Task, TaskStateName, TxOptions, WorkOptions } from "./contract.js";

const TX_OPTIONS = [...CALL_OPTIONS, "tx"];
const ADD_OPTIONS = [...TX_OPTIONS, "delayMs", "id"];
const WORK_OPTIONS = ["concurrency", "attempts", "backoffMs", "ttlMs", "taskTimeoutMs", "onError", "onDead"];
export const STATES: readonly TaskStateName[] = ["running", "ready", "delayed", "dead"];

const MAX_ID_LENGTH = 256;
const MAX_CONCURRENCY = 10_000;
const DEFAULT_ATTEMPTS = 5;
export const DEFAULT_BACKOFF_MS = 1000;
const MAX_BACKOFF_MS = 3_600_000;

/** A task's id is stored with a TTL that is longer than its delay. */
export const checkDelay = number(0, MAX_TTL_MS / 2);

export interface WorkSettings {
  readonly handler: (task: Task<never>) => unknown;
  readonly concurrency: number;
  readonly attempts: number;
  readonly backoffMs: (failures: number) => number;
  readonly ttlMs: number;
  readonly taskTimeoutMs: number;
  readonly onError: WorkOptions["onError"];
  readonly onDead: WorkOptions<never>["onDead"];
}

export function checkAddOptions(options: AddOptions): void {
  checkTxOptions("add", options, ADD_OPTIONS);
  const { delayMs, id } = options;
  if (delayMs !== undefined) checkDelay(delayMs, "delayMs");
  if (id !== undefined) checkId(id);
}

export function checkId(id: string): void {
  if (isText(id) && id.length > 0 && id.length <= MAX_ID_LENGTH) return;
  throw mustBe("id", `a string of 1 to ${MAX_ID_LENGTH} characters`, id);
}

export function checkState(state: unknown): asserts state is TaskStateName {
  if (!STATES.includes(state as TaskStateName)) throw mustBe("state", '"running", "ready", "delayed" or "dead"', state);
}

export function checkTxOptions(call: string, options: TxOptions, known = TX_OPTIONS): void {
  checkOptions(call, options, known);
  const { tx, signal, timeoutMs } = options;
  if (tx === undefined) return;

  // A Clerk has `put` too, but would not wait for the commit.
  if (typeof tx?.put !== "function" || "transaction" in tx) {
    throw new InvalidArgumentError("tx must be the object that a transaction passes to its function", "tx");
  }
  if (signal !== undefined || timeoutMs !== undefined) {
    throw new InvalidArgumentError(`with tx, ${call} takes no signal or timeoutMs; pass them to the transaction`);
  }
}

export function generatorError(): Error {
  return new InvalidArgumentError("the handler of work is a generator, which would never run; pass an async function");
}

export function settingsOf(handler: WorkSettings["handler"], options: WorkOptions<never> = {}): WorkSettings {
  if (typeof handler !== "function") throw mustBe("the handler of work", "a function", handler);
  if (types.isGeneratorFunction(handler)) throw generatorError();
  checkOptions("work", options, WORK_OPTIONS);
  const { concurrency = 1, attempts = DEFAULT_ATTEMPTS, backoffMs = DEFAULT_BACKOFF_MS } = options;
  const { ttlMs = DEFAULT_TTL_MS, taskTimeoutMs = Infinity, onError, onDead } = options;

  integer(1, MAX_CONCURRENCY)(concurrency, "concurrency");
  if (attempts !== Infinity) integer(1)(attempts, "attempts");
  checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
  if (taskTimeoutMs !== Infinity) number(1, MAX_TTL_MS)(taskTimeoutMs, "taskTimeoutMs");
  checkCallback("onError", onError);
  checkCallback("onDead", onDead);
  const backoff = typeof backoffMs === "function" ? backoffMs : doubling(checkDelay(backoffMs, "backoffMs"));
  return { handler, concurrency, attempts, backoffMs: backoff, ttlMs, taskTimeoutMs, onError, onDead };
}

function doubling(firstMs: number): (failures: number) => number {
  // The exponent is bounded, because 0 times Infinity is NaN.
  return (failures) => Math.min(firstMs * 2 ** Math.min(failures - 1, 32), Math.max(firstMs, MAX_BACKOFF_MS));
}

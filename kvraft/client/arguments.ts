// Checks the arguments and option names of the Clerk's calls. The Clerk validates them before it sends anything,
// because one invalid call would fail its whole batch.

import { CALL_OPTIONS, checkOptions, InvalidArgumentError, isBytes, isCount, mustBe } from "../../runtime/index.js";
import { isText } from "../commands.js";
import { checkSurplus } from "../surplus-arguments.js";

export function checkCount(name: string, count: unknown): void {
  if (!isCount(count)) throw mustBe(name, "a non-negative integer", count);
}

export function checkFlag(name: string, flag: unknown): void {
  if (typeof flag !== "boolean") throw mustBe(name, "true or false", flag);
}

/**
 * Throws unless `key` is a well-formed string. To check other text, such as a value or a lock's name, pass `what` and
 * `wanted` for the message "a WHAT must be WANTED".
 */
export function checkKey(key: unknown, what = "key", wanted = "a string"): void {
  if (isText(key)) return;
  const found = typeof key === "string" ? "one with a lone surrogate, which UTF-8 cannot encode" : typeof key;
  throw new InvalidArgumentError(`a ${what} must be ${wanted}, not ${found}`);
}

export function checkValue(value: unknown): void {
  if (isBytes(value)) return;
  if (typeof value === "object" && value !== null) {
    const problem = "a value must be a string or a Uint8Array, not object";
    throw new InvalidArgumentError(`${problem}; to store it as JSON, use putJSON, or JSON.stringify in other calls`);
  }
  checkKey(value, "value", "a string or a Uint8Array");
}

const KEY_OPTIONS = [...CALL_OPTIONS, "onRevision"];
const LIFETIME_OPTIONS = ["ttlMs", "lease", "keepTtl"];
const INCREMENT_OPTIONS = ["atLeast", "atMost", "ttlMs"];
export const BOUNDS = ["from", "after", "before"] as const;
const RANGE_OPTIONS = ["limit", ...BOUNDS, "reverse", "keysOnly"];

/**
 * The known option names of each kind of call. `key` is for plain calls on one key, such as `get`. A "step" is an
 * operation inside a transaction or a `compare`, such as `tx.put`, which has no timeout or signal of its own.
 */
export const Known = {
  call: CALL_OPTIONS,
  key: KEY_OPTIONS,
  put: [...KEY_OPTIONS, ...LIFETIME_OPTIONS],
  putStep: LIFETIME_OPTIONS,
  increment: [...KEY_OPTIONS, ...INCREMENT_OPTIONS],
  incrementStep: INCREMENT_OPTIONS,
  transaction: KEY_OPTIONS,
  list: [...KEY_OPTIONS, ...RANGE_OPTIONS, "at", "withTtl"],
  listStep: RANGE_OPTIONS,
  deleteRange: [...KEY_OPTIONS, ...BOUNDS],
  deleteRangeStep: BOUNDS,
  lock: [...CALL_OPTIONS, "ttlMs"],
  lease: [...CALL_OPTIONS, "ttlMs", "folder"],
  tryLock: [...CALL_OPTIONS, "ttlMs", "value"],
  watch: ["from", "exact", "progress", "signal"],
  follow: ["coalesce", "exact", "signal"],
  observe: ["signal"],
  every: ["offsetMs", "ttlMs", "skipMissed", "onError"],
  clerk: ["runtime", "maxBytes", "onWaiting"],
} as const satisfies Record<string, readonly string[]>;

/** Checks that a call's options have known names, that `onRevision` is a function, and that no argument follows. */
export function checkArguments(
  call: string,
  options: unknown,
  known: readonly string[],
  surplus: readonly unknown[],
): void {
  if (surplus.length > 0) checkSurplus(call, surplus);
  if (options === undefined) return;
  checkOptions(call, options, known);
  checkCallback("onRevision", (options as { onRevision?: unknown }).onRevision);
}

export function checkCallback(name: string, callback: unknown): void {
  const isGiven = callback !== undefined && callback !== null;
  if (isGiven && typeof callback !== "function") throw mustBe(name, "a function", callback);
}

/** Throws for `lock(name, work)` and the like. Only `withLock` takes a function, `work`, to run under the lock. */
export function refuseWork(call: string, options: unknown, surplus: readonly unknown[]): void {
  if (typeof options !== "function" && typeof surplus[0] !== "function") return;
  throw new InvalidArgumentError(
    `${call} takes no function; use withLock(name, [options], work), which also releases the lock`,
  );
}

/** Throws if a call that returns an iterable was given a callback. The error's example reads `field` of each item. */
export function refuseListener(call: string, options: unknown, field: string): void {
  if (typeof options !== "function") return;
  throw new InvalidArgumentError(
    `${call} takes no listener; use \`for await (const { ${field} } of clerk.${call}(prefix))\``,
  );
}

// A table of the Clerk's methods, and the interceptors (middleware) that their calls pass. A row has all facts about a
// method, apart from its effect (clerk.ts). A new method does not compile without its row.
//
// A call passes a chain of interceptors before its method runs. Every Clerk traces it and checks its options. Whatever
// creates a Clerk may add more, such as a default timeout. An interceptor decides by this table, and keeps no list of
// names.
//
// An interceptor that delays a call must delay the later ones too, or they would overtake it. The chain is in
// core.ts.

import { closeOptionsOf, rejectAtCaller, type CallOptions } from "../../runtime/index.js";
import { isArrayCallback } from "../surplus-arguments.js";
import { checkArguments, Known, refuseListener, refuseWork } from "./arguments.js";
import type { Clerk } from "./contract.js";

/** One row of the table: what interceptors need to know about a method. */
export interface CallFacts {
  /**
   * The position of the options, which are the last parameter. If the position is null, the method checks its own
   * arguments.
   */
  readonly optionsAt: number | null;
  /** The names of its options. */
  readonly known: readonly string[];
  /** The kind of the method's result, if that is not a promise. */
  readonly returns?: "iterable" | "job";
  /** The method waits for other programs, and so has no default timeout. */
  readonly waits?: true;
  /**
   * The method consists of several requests, as a transaction does. Its call can therefore be pending while no request
   * is in flight.
   */
  readonly isComposite?: true;
  /** The method returns a lock, or runs a function under one. */
  readonly lock?: "returns" | "runs";
  /**
   * Set for `watch` and `follow`. It names the main field of the items that they yield, such as "changes", so that an
   * error message can show an example loop.
   */
  readonly yields?: string;
  /** The arguments may hold bytes, which an interceptor must copy if it defers the call. */
  readonly takesBytes?: true;
  /** The method closes the Clerk. */
  readonly closes?: true;
}

const KEY = { optionsAt: 1, known: Known.key };
const LOCK = { known: Known.lock, isComposite: true, lock: "returns" } as const;
const STREAM = { optionsAt: 1, returns: "iterable", waits: true } as const;

export const CALLS: Readonly<Record<keyof Clerk, CallFacts>> = {
  get: KEY,
  getJSON: KEY,
  read: KEY,
  entry: KEY,
  delete: KEY,
  list: { optionsAt: 1, known: Known.list },
  scan: { optionsAt: 1, known: Known.list, returns: "iterable" },
  put: { optionsAt: 2, known: Known.put, takesBytes: true },
  putJSON: { optionsAt: 2, known: Known.put },
  putIf: { optionsAt: 3, known: Known.put, takesBytes: true },
  append: { optionsAt: 2, known: Known.key },
  increment: { optionsAt: 2, known: Known.increment },
  touch: { optionsAt: 2, known: Known.key },
  deleteRange: { optionsAt: 1, known: Known.deleteRange },
  transaction: { optionsAt: 1, known: Known.transaction, isComposite: true },
  compare: { optionsAt: 3, known: Known.key, takesBytes: true },
  lease: { optionsAt: 0, known: Known.lease, isComposite: true },
  tryLock: { ...LOCK, optionsAt: 1, known: Known.tryLock },
  lock: { ...LOCK, optionsAt: 1, waits: true },
  semaphore: { ...LOCK, optionsAt: 2, waits: true },
  elect: { ...LOCK, optionsAt: 2, waits: true },
  withLock: { ...LOCK, optionsAt: null, waits: true, lock: "runs" },
  watch: { ...STREAM, known: Known.watch, yields: "changes" },
  follow: { ...STREAM, known: Known.follow, yields: "values" },
  observe: { ...STREAM, known: Known.observe },
  every: { optionsAt: 3, known: Known.every, returns: "job", waits: true, lock: "runs" },
  close: { optionsAt: 0, known: Known.call, closes: true },
  [Symbol.asyncDispose]: { optionsAt: null, known: [], closes: true },
};

export function returnsPromise(facts: CallFacts): boolean {
  return facts.returns === undefined;
}

/** Whether the method is `watch`, `follow`, `observe` or `every`. These return at once, and go on until stopped. */
export function isWatchOrJob(facts: CallFacts): boolean {
  return !returnsPromise(facts) && facts.waits === true;
}

/**
 * The origin of a call. Each origin has its own instance of the Clerk's class, and all three share one core.
 * - "program": the user's code.
 * - "internal": a lock, a job or another part of the Clerk.
 * - "keptOpen": an operation that `close` waits for, such as a session store's save (`keepOpen` in core.ts).
 */
export type Caller = "program" | "internal" | "keptOpen";

/** One call of a Clerk's method. It may take several calls of the service client (`Call` in service/client/call.ts). */
export interface MethodCall {
  readonly name: keyof Clerk;
  readonly facts: CallFacts;
  /** An interceptor may replace the options and callbacks, but not the key. */
  readonly args: unknown[];
  readonly caller: Caller;
  /** The method's body, which runs after the last interceptor. */
  readonly run: Method;
}

export type Dispatch = (call: MethodCall) => unknown;
/** Returns the call's result, for which it usually passes the call on to `next`. */
export type Interceptor = (call: MethodCall, next: Dispatch) => unknown;
export type Method = (...args: unknown[]) => unknown;

/**
 * The interceptor that checks the names in a call's options, and that no argument follows them. Later interceptors can
 * rely on the options being an object or undefined.
 */
export function checkCall(call: MethodCall, next: Dispatch): unknown {
  const { optionsAt } = call.facts;
  if (optionsAt === null || call.args.length <= optionsAt) return next(call);

  const isAsync = returnsPromise(call.facts);
  try {
    dropCallbackArguments(call);
    normalizeAndCheckOptions(optionsAt, call);
  } catch (error) {
    if (isAsync) return Promise.reject(error);
    throw error;
  }

  const options = call.args[optionsAt] as CallOptions | undefined;
  if (isAsync && failsBeforeStart(options)) return Promise.resolve(next(call)).catch(rejectAtCaller);
  return next(call);
}

/**
 * Whether a call's timeout is 0 or its signal is already aborted. Its error is then created at once, deep inside the
 * Clerk, whose frames use up the limited depth of the stack trace. `rejectAtCaller` gives it a trace with the caller.
 */
function failsBeforeStart(options: CallOptions | undefined): boolean {
  return options?.timeoutMs === 0 || options?.signal?.aborted === true;
}

/**
 * Drops the extra arguments that a method gets when a program uses it as a callback: the index and the array in
 * `keys.map(kv.get)`, and whatever `close` gets instead of options.
 */
function dropCallbackArguments({ facts, args }: MethodCall): void {
  const [first, index, array] = args;
  if (facts.closes) {
    args.splice(0, args.length, closeOptionsOf(first as CallOptions));
  } else if (isArrayCallback(first, index, array)) {
    args.length = 1;
  }
}

/** Replaces null options with undefined, and throws if the options or the arguments after them are invalid. */
function normalizeAndCheckOptions(optionsAt: number, { name, facts, args }: MethodCall): void {
  if (args[optionsAt] === null) args[optionsAt] = undefined;
  const options = args[optionsAt];
  const surplus = args.slice(optionsAt + 1);
  if (facts.lock === "returns") refuseWork(name as string, options, surplus);
  if (facts.yields !== undefined) refuseListener(name as string, options, facts.yields);
  checkArguments(name as string, options, facts.known, surplus);
}

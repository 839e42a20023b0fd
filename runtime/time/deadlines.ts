// Implements the `timeoutMs` and `signal` options of asynchronous calls. A call is *cancelled* when either fires.
//
//   refusal        checks the two options before a call starts
//   watchDeadline  calls back when the call is cancelled; the next two are built on it
//   withDeadline   stops waiting for a promise, whose work goes on
//   within         aborts a series of calls through a signal, and waits for it to end
//
// In all of them, `what` is the call's name in the error.

import * as Internal from "../internal-keys.js";
import { AbortError, InvalidArgumentError, KvraftError, TimeoutError, type LastReply } from "../errors.js";
import type { CallOptions, Clock, TimerHandle } from "../types.js";

/** The single abort listener of a signal, which runs all callbacks registered for it. */
class Listener {
  readonly callbacks = new Set<() => void>();

  handleEvent(): void {
    for (const callback of this.callbacks) callback();
  }
}

const listeners = new WeakMap<AbortSignal, Listener>();

/**
 * Calls `callback` when `signal` is aborted, and returns a function that unregisters it. All callbacks of a signal
 * share one listener, because Node warns of a leak at more than ten.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const listener = listeners.get(signal) ?? new Listener();
  const { callbacks } = listener;
  if (callbacks.size === 0) {
    listeners.set(signal, listener);
    signal.addEventListener("abort", listener);
  }
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener("abort", listener);
  };
}

/**
 * Builds the error of a cancelled call. The factory knows whether that is a timeout or an abort. Only its caller knows
 * whether the call may have been applied, and why it has stalled. An AbortError leaves out the `stall`.
 */
export type ErrorFactory = (maybeApplied: boolean, stall?: Stall) => TimeoutError | AbortError;

/** What is known of why a call has timed out: the servers' last replies, with or without an explanation. */
export type Stall = readonly LastReply[] | ExplainedStall;

interface ExplainedStall {
  readonly lastReplies: readonly LastReply[];
  /** Becomes part of the error's message. */
  readonly explanation: string;
}

function timeoutErrorFactory(what: string, timeoutMs: number): ErrorFactory {
  const message = `${what} did not finish within ${timeoutMs} ms`;
  return (maybeApplied, stall = []) => {
    if (!("explanation" in stall)) return new TimeoutError(message, maybeApplied, stall);
    return new TimeoutError(`${message}. ${stall.explanation}`, maybeApplied, stall.lastReplies);
  };
}

function abortErrorFactory(what: string, signal: AbortSignal): ErrorFactory {
  return (maybeApplied) => new AbortError(`${what} was aborted`, maybeApplied, signal.reason);
}

/**
 * Returns a promise that rejects with `reason`; resolve a call's promise with it. A timeout or an abort gets a new
 * stack, which names the async functions that wait for the call, instead of the timer or listener that has made it.
 */
export async function rejectAtCaller(reason: unknown): Promise<never> {
  if (reason instanceof TimeoutError || reason instanceof AbortError) {
    // V8 can follow the chain to the caller only once the call's promise has subscribed to this one. That takes a
    // microtask, which is queued behind the first `await`, so a second is needed.
    await Promise.resolve();
    await Promise.resolve();
    Error.captureStackTrace?.(reason, rejectAtCaller);
  }
  throw reason;
}

/**
 * Returns the error for a call that must not start: its timeout is invalid or 0, or its signal is invalid or aborted.
 */
export function errorBeforeStart(what: string, options: CallOptions): Error | undefined {
  const { signal, timeoutMs } = options;
  if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs >= 0)) {
    return new InvalidArgumentError(`timeoutMs must be a number of milliseconds, 0 or more, not ${String(timeoutMs)}`);
  }
  if (signal && typeof signal.addEventListener !== "function") {
    return new InvalidArgumentError(
      "signal must be an AbortSignal, such as the signal of an AbortController",
      "signal",
    );
  }

  if (signal?.aborted) return abortErrorFactory(what, signal)(/* maybeApplied */ false);
  if (timeoutMs === 0) return timeoutErrorFactory(what, 0)(/* maybeApplied */ false);
  return undefined;
}

/**
 * If the clock follows a test's fake timers, makes the test runner stop after `ms` (alarm.ts), so that the store can
 * act at that moment. Returns a function that removes the alarm, or undefined for any other clock.
 */
export function alarmIn(clock: Clock, ms: number): (() => void) | undefined {
  if (clock[Internal.fake] === undefined) return undefined;
  const at = clock.now() + ms;
  return clock[Internal.fake].addAlarm(() => at);
}

/**
 * Watches the timeout and the abort signal of a call, and calls `onCancel` at most once, when the first of them fires.
 * Returns a cleanup function to call if the call ends otherwise, or undefined if there is nothing to watch.
 */
export function watchDeadline(
  clock: Clock,
  what: string,
  options: CallOptions,
  onCancel: (makeError: ErrorFactory) => void,
): (() => void) | undefined {
  const { signal, timeoutMs } = options;
  const hasTimeout = timeoutMs !== undefined && timeoutMs !== Infinity;
  if (!signal && !hasTimeout) return undefined;

  let timer: TimerHandle | undefined;
  let removeAlarm: (() => void) | undefined;
  let removeListener: (() => void) | undefined;
  const release = (): void => {
    if (timer) clock.clearTimeout(timer);
    removeAlarm?.();
    removeListener?.();
  };

  if (hasTimeout) {
    timer = clock.setTimeout(() => {
      release();
      onCancel(timeoutErrorFactory(what, timeoutMs));
    }, timeoutMs);
    removeAlarm = alarmIn(clock, timeoutMs);
  }
  if (signal) {
    removeListener = onAbort(signal, () => {
      release();
      onCancel(abortErrorFactory(what, signal));
    });
  }
  return release;
}

/**
 * Waits for `promise`, but rejects with the result of `errorOf` if the call times out or is aborted first. The default
 * error says that the operation may have been applied. A caller that knows more can pass its own `errorOf`.
 */
export function withDeadline<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  promise: Promise<T>,
  errorOf: (makeError: ErrorFactory) => Error = (makeError) => makeError(/* maybeApplied */ true),
): Promise<T> {
  const { signal } = options;
  return new Promise((resolve, reject) => {
    // Resolving with a promise that rejects is a rejection too, but its stack names the caller.
    const onCancel = (makeError: ErrorFactory): void => resolve(rejectAtCaller(errorOf(makeError)));

    let release: (() => void) | undefined;
    if (signal?.aborted) {
      onCancel(abortErrorFactory(what, signal));
    } else {
      release = watchDeadline(clock, what, options, onCancel);
    }
    void promise.then(resolve, reject).finally(release);
  });
}

/**
 * Runs an operation of several calls under one deadline. `work` gets options whose signal is aborted when the operation
 * times out or is aborted. The call in flight at that time determines `maybeApplied`. Without a timeout or a signal,
 * `work` gets no signal, because Node is slow to create one. `describeStall` supplies the details of a timeout.
 */
export function within<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
  describeStall?: (timeoutMs: number) => Stall,
): Promise<T> {
  const refused = errorBeforeStart(what, options);
  if (refused !== undefined) return Promise.reject(refused);
  if (!options.signal && options.timeoutMs === undefined) return work({});
  return withSignal(clock, what, options, work, describeStall);
}

/** The part of `within` that runs if there is a timeout or a signal. */
async function withSignal<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
  describeStall?: (timeoutMs: number) => Stall,
): Promise<T> {
  const controller = new AbortController();
  // These are set when the operation is cancelled. The error itself is built later, when `work` has rejected and so has
  // shown whether it may have been applied.
  let makeError: ErrorFactory | undefined;
  let stall: Stall | undefined;
  const release = watchDeadline(clock, what, options, (factory) => {
    // The abort cancels the requests, so their state has to be read first.
    stall = describeStall?.(options.timeoutMs ?? Infinity);
    makeError = factory;
    controller.abort();
  });

  try {
    return await work({ signal: controller.signal });
  } catch (error) {
    if (makeError === undefined) throw error;
    const maybeApplied = error instanceof KvraftError && error.maybeApplied;
    throw makeError(maybeApplied, stall);
  } finally {
    release?.();
  }
}

/** Closes a resource with a timeout, and ignores the timeout error and any other KvraftError. */
export async function closeWithin(
  resource: { close(options: CallOptions): Promise<void> },
  timeoutMs: number,
): Promise<void> {
  try {
    await resource.close({ timeoutMs });
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
  }
}

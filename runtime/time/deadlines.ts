// Implements the `timeoutMs` and `signal` options of asynchronous calls. `refusal` checks them before a call starts,
// `watchDeadline` watches them, and `withDeadline` and `within` apply them to a promise and to a series of calls.
// `what` is the call's name in the error, and a "limit" is its timeout or its signal.

import * as Internal from "../internal-keys.js";
import { AbortError, InvalidArgumentError, KvraftError, TimeoutError, type LastReply } from "../errors.js";
import type { CallOptions, Clock } from "../types.js";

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
 * A factory for the error of a call that has timed out or was aborted. This file knows which limit has ended the call.
 * Only the caller knows whether the call may have been applied, and what the servers last replied, so it passes those.
 */
export type LimitError = (maybeApplied: boolean, lastReplies?: readonly LastReply[]) => TimeoutError | AbortError;

function timeoutErrorFactory(what: string, timeoutMs: number, explanation?: string): LimitError {
  const message = `${what} did not finish within ${timeoutMs} ms${explanation === undefined ? "" : `. ${explanation}`}`;
  return (maybeApplied, lastReplies) => new TimeoutError(message, maybeApplied, lastReplies);
}

function abortErrorFactory(what: string, signal: AbortSignal): LimitError {
  return (maybeApplied) => new AbortError(`${what} was aborted`, maybeApplied, signal.reason);
}

/**
 * Returns a promise that rejects with `reason`; resolve a call's promise with it. A timeout or an abort gets a new
 * stack, which names the async functions that wait for the call, instead of the timer or listener that has made it.
 */
export async function rejectAtCaller(reason: unknown): Promise<never> {
  if (reason instanceof TimeoutError || reason instanceof AbortError) {
    // The call's promise subscribes to this one in the next microtask. Only then can V8 follow the chain to the caller.
    await Promise.resolve();
    await Promise.resolve();
    Error.captureStackTrace?.(reason, rejectAtCaller);
  }
  throw reason;
}

/**
 * Returns the error for a call that must not start: its timeout is invalid or 0, or its signal is invalid or aborted.
 */
export function refusal(what: string, options: CallOptions): Error | undefined {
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
 * If the clock follows a test's fake timers (following-clock.ts), asks for a fake timer in `ms`, called an alarm. A
 * test that advances the fake time further then lets the store act at that moment. Returns a function that removes the
 * alarm, or undefined for any other clock.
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
  onCancel: (makeError: LimitError) => void,
): (() => void) | undefined {
  const { signal, timeoutMs } = options;
  const limited = timeoutMs !== undefined && timeoutMs !== Infinity;
  if (!signal && !limited) return undefined;

  const timer = limited
    ? clock.setTimeout(() => {
        release();
        onCancel(timeoutErrorFactory(what, timeoutMs));
      }, timeoutMs)
    : undefined;
  const removeAlarm = limited ? alarmIn(clock, timeoutMs) : undefined;
  const release = (): void => {
    if (timer) clock.clearTimeout(timer);
    removeAlarm?.();
    removeListener?.();
  };
  const removeListener =
    signal &&
    onAbort(signal, () => {
      release();
      onCancel(abortErrorFactory(what, signal));
    });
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
  errorOf: (makeError: LimitError) => Error = (makeError) => makeError(/* maybeApplied */ true),
): Promise<T> {
  const { signal } = options;
  return new Promise((resolve, reject) => {
    const onCancel = (makeError: LimitError): void => resolve(rejectAtCaller(errorOf(makeError)));
    if (signal?.aborted) onCancel(abortErrorFactory(what, signal));
    const release = signal?.aborted ? undefined : watchDeadline(clock, what, options, onCancel);
    void promise.then(resolve, reject).finally(release);
  });
}

/**
 * What is known of why an operation has timed out. It is either just the servers' last replies, or an object with those
 * replies and an `explanation`, which becomes part of the error's message.
 */
export type Stall = readonly LastReply[] | { readonly lastReplies: readonly LastReply[]; readonly explanation: string };

/**
 * Runs an operation of several calls under one deadline. `work` gets options whose signal is aborted when the operation
 * times out or is aborted. The call in flight at that time determines `maybeApplied`. Without a timeout or a signal,
 * `work` gets no signal, because Node is slow to create one. `describeStall` supplies the `lastReplies` of a timeout.
 */
export function within<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
  describeStall?: (timeoutMs: number) => Stall,
): Promise<T> {
  const refused = refusal(what, options);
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
  // This is set when the operation times out or is aborted. The error itself is built later, when `work` has rejected
  // and so has shown whether it may have been applied.
  let makeError: LimitError | undefined;
  const release = watchDeadline(clock, what, options, (makeDefaultError) => {
    // The abort cancels the requests, so their state has to be read first.
    const { timeoutMs = Infinity } = options;
    const stall = describeStall?.(timeoutMs);
    // Both factories add the last replies. An explanation changes the message too, so it needs a new timeout factory.
    makeError =
      stall !== undefined && "explanation" in stall
        ? (maybeApplied) => timeoutErrorFactory(what, timeoutMs, stall.explanation)(maybeApplied, stall.lastReplies)
        : (maybeApplied) => makeDefaultError(maybeApplied, stall);
    controller.abort();
  });

  try {
    return await work({ signal: controller.signal });
  } catch (error) {
    throw makeError === undefined ? error : makeError(error instanceof KvraftError && error.maybeApplied);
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

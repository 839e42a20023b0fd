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
 * Builds the error of a timed-out or aborted call, given whether it may have been applied and the servers' last
 * replies.
 */
export type LimitError = (maybeApplied: boolean, lastReplies?: readonly LastReply[]) => TimeoutError | AbortError;

function timedOut(what: string, timeoutMs: number, explanation?: string): LimitError {
  const message = `${what} did not finish within ${timeoutMs} ms${explanation === undefined ? "" : `. ${explanation}`}`;
  return (maybeApplied, lastReplies) => new TimeoutError(message, maybeApplied, lastReplies);
}

function aborted(what: string, signal: AbortSignal): LimitError {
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
  if (signal?.aborted) return aborted(what, signal)(false);
  if (timeoutMs === 0) return timedOut(what, 0)(false);
  return undefined;
}

/** If the clock follows fake timers, makes their runner stop in `ms`. Returns a function that removes the alarm. */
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
  onCancel: (error: LimitError) => void,
): (() => void) | undefined {
  const { signal, timeoutMs } = options;
  const limited = timeoutMs !== undefined && timeoutMs !== Infinity;
  if (!signal && !limited) return undefined;

  const timer = limited
    ? clock.setTimeout(() => {
        release();
        onCancel(timedOut(what, timeoutMs));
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
      onCancel(aborted(what, signal));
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
  errorOf: (limit: LimitError) => Error = (limit) => limit(true),
): Promise<T> {
  const { signal } = options;
  return new Promise((resolve, reject) => {
    const onCancel = (limit: LimitError): void => resolve(rejectAtCaller(errorOf(limit)));
    if (signal?.aborted) onCancel(aborted(what, signal));
    const release = signal?.aborted ? undefined : watchDeadline(clock, what, options, onCancel);
    void promise.then(resolve, reject).finally(release);
  });
}

/** The servers' last replies to an operation that has timed out. An `explanation` becomes part of the message. */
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

async function withSignal<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
  describeStall?: (timeoutMs: number) => Stall,
): Promise<T> {
  const controller = new AbortController();
  let limit: LimitError | undefined;
  const release = watchDeadline(clock, what, options, (error) => {
    // The abort cancels the requests, so their state has to be read first.
    const { timeoutMs = Infinity } = options;
    const stall = describeStall?.(timeoutMs);
    limit =
      stall !== undefined && "explanation" in stall
        ? (maybeApplied) => timedOut(what, timeoutMs, stall.explanation)(maybeApplied, stall.lastReplies)
        : (maybeApplied) => error(maybeApplied, stall);
    controller.abort();
  });
  try {
    return await work({ signal: controller.signal });
  } catch (error) {
    throw limit === undefined ? error : limit(error instanceof KvraftError && error.maybeApplied);
  } finally {
    release?.();
  }
}

/** Closes a resource with a timeout, and ignores the timeout error and any other KvraftError. */
export async function closeWithin(
  what: { close(options: CallOptions): Promise<void> },
  timeoutMs: number,
): Promise<void> {
  try {
    await what.close({ timeoutMs });
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
  }
}

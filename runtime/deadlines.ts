import { AbortError, InvalidArgumentError, KvraftError, TimeoutError, type LastReply } from "./errors.js";
import type { CallOptions, Clock } from "./types.js";

/** All that must happen when a signal is aborted. */
class Listener {
  readonly acts = new Set<() => void>();

  handleEvent(): void {
    for (const act of this.acts) act();
  }
}

const listeners = new WeakMap<AbortSignal, Listener>();

/**
 * Calls `act` once `signal` is aborted, unless what this returns is called first. Each signal has one listener, however many calls
 * share it: Node takes more than ten for a leak, and says so.
 */
export function onAbort(signal: AbortSignal, act: () => void): () => void {
  const listener = listeners.get(signal) ?? new Listener();
  const { acts } = listener;
  if (acts.size === 0) {
    listeners.set(signal, listener);
    signal.addEventListener("abort", listener);
  }
  acts.add(act);
  return () => {
    if (acts.delete(act) && acts.size === 0) signal.removeEventListener("abort", listener);
  };
}

/** Makes the error of a call that met its limit, once the call says whether it may have happened, and whom it asked. */
export type LimitError = (maybeApplied: boolean, heard?: readonly LastReply[]) => TimeoutError | AbortError;

function timedOut(what: string, timeoutMs: number): LimitError {
  return (maybeApplied, heard) =>
    new TimeoutError(`${what} did not finish within ${timeoutMs} ms`, maybeApplied, heard);
}

function aborted(what: string, signal: AbortSignal): LimitError {
  return (maybeApplied) => new AbortError(`${what} was aborted`, maybeApplied, signal.reason);
}

/** The error of a call that must not even begin: wrong options, a signal aborted before, no time at all. */
export function refusal(what: string, options: CallOptions): Error | undefined {
  const { signal, timeoutMs } = options;
  if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs >= 0)) {
    return new InvalidArgumentError(`timeoutMs must be a number of milliseconds, 0 or more, not ${String(timeoutMs)}`);
  }
  if (signal?.aborted) return aborted(what, signal)(false);
  if (timeoutMs === 0) return timedOut(what, 0)(false);
  return undefined;
}

/**
 * Watches the limits of a call that has begun, and calls `onLimit` at most once, when the first of them is met.
 * Returns what must be called when the call ends otherwise, or undefined where there is nothing to watch.
 */
export function watchDeadline(
  clock: Clock,
  what: string,
  options: CallOptions,
  onLimit: (error: LimitError) => void,
): (() => void) | undefined {
  const { signal, timeoutMs } = options;
  const limited = timeoutMs !== undefined && timeoutMs !== Infinity;
  if (!signal && !limited) return undefined;

  const timer = limited
    ? clock.setTimeout(() => {
        release();
        onLimit(timedOut(what, timeoutMs));
      }, timeoutMs)
    : undefined;
  const release = (): void => {
    if (timer) clock.clearTimeout(timer);
    forget?.();
  };
  const forget =
    signal &&
    onAbort(signal, () => {
      release();
      onLimit(aborted(what, signal));
    });
  return release;
}

/**
 * Waits for `promise`, but no longer than the limits of the call allow: then rejects with what `errorOf` makes of the limit
 * that was met. By default that says that the operation may have happened; whoever knows better, or has a better message,
 * gives another one.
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
    const onLimit = (limit: LimitError): void => reject(errorOf(limit));
    if (signal?.aborted) onLimit(aborted(what, signal));
    const release = signal?.aborted ? undefined : watchDeadline(clock, what, options, onLimit);
    void promise.then(resolve, reject).finally(release);
  });
}

/**
 * Runs work that takes several calls. They get `limits`, whose signal is aborted when the first limit of the whole is met. The call
 * that was under way then says whether the work may have happened. Unlimited work gets no signal, which Node is slow to make.
 */
export function within<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
): Promise<T> {
  const refused = refusal(what, options);
  if (refused !== undefined) return Promise.reject(refused);
  return !options.signal && options.timeoutMs === undefined ? work({}) : withSignal(clock, what, options, work);
}

async function withSignal<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  work: (limits: CallOptions) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  let limit: LimitError | undefined;
  const release = watchDeadline(clock, what, options, (error) => {
    limit = error;
    over.abort();
  });
  try {
    return await work({ signal: over.signal });
  } catch (error) {
    throw limit === undefined ? error : limit(error instanceof KvraftError && error.maybeApplied);
  } finally {
    release?.();
  }
}

/** Closes something, and does not mind where that takes longer. */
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

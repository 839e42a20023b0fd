import type { Clock } from "../types.js";

export interface PollOptions {
  /** The pause between the end of one attempt and the start of the next. */
  readonly intervalMs: number;
  /** Polling stops after the first attempt that ends this long after the call. By default it never stops. */
  readonly timeoutMs?: number;
  /** Interrupts a pause, and rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

/** One attempt. The results `undefined` and `false` mean "not yet". */
type Attempt<T> = (leftMs: number) => T | undefined | false | Promise<T | undefined | false>;

/**
 * Repeats `attempt` until it returns a result, and resolves to that result, or to undefined after the timeout. The
 * first attempt runs at once, even if the timeout is 0. Each attempt gets the milliseconds that are left, which are 0
 * or less for the last one if the timeout passes during a pause. An error of `attempt` ends the polling.
 *
 * @example
 * const isReady = await poll(clock, { intervalMs: 10, timeoutMs: 1000 }, () => replica.isCurrent);
 */
export function poll<T>(
  clock: Clock,
  options: PollOptions & { timeoutMs?: undefined },
  attempt: Attempt<T>,
): Promise<T>;
export function poll<T>(clock: Clock, options: PollOptions, attempt: Attempt<T>): Promise<T | undefined>;
export async function poll<T>(
  clock: Clock,
  { intervalMs, timeoutMs = Infinity, signal }: PollOptions,
  attempt: Attempt<T>,
): Promise<T | undefined> {
  const deadlineMs = clock.now() + timeoutMs;
  for (;;) {
    const result = await attempt(deadlineMs - clock.now());
    if (result !== undefined && result !== false) return result;
    if (clock.now() >= deadlineMs) return undefined;
    await clock.sleep(intervalMs, signal);
  }
}

import {
  Backoff,
  errorBeforeStart,
  withDeadline,
  type CallOptions,
  type Clock,
  type Random,
} from "../../runtime/index.js";

const INITIAL_BACKOFF_MS = 10;
const MAX_BACKOFF_MS = 320;

/**
 * Returns a proposer's retry backoff, with full jitter. Duelling proposers can outbid each other forever ("Paxos Made
 * Simple", section 2.4); random delays let one of them finish.
 */
export function proposerBackoff(random: Random): Backoff {
  return new Backoff(random, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS, 0);
}

/**
 * Runs `work` with the call's timeout and abort signal. When either fires, the call rejects at once and `work` stops
 * soon after, because it must check its signal before it sends anything.
 */
export function runWithDeadline<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  maybeApplied: () => boolean,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const refused = errorBeforeStart(what, options);
  if (refused) return Promise.reject(refused);
  const over = new AbortController();
  return withDeadline(clock, what, options, work(over.signal), (limit) => {
    over.abort();
    // `limit` builds the TimeoutError or the AbortError.
    return limit(maybeApplied());
  });
}

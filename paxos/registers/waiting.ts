import { Backoff, refusal, withDeadline, type CallOptions, type Clock, type Random } from "../../runtime/index.js";

const FIRST_PAUSE_MS = 10;
const MAX_PAUSE_MS = 320;

/**
 * The pauses between the attempts of a proposer. Proposers can outbid each other for ever ("Paxos Made Simple", section 2.4).
 * With pauses drawn from 0 on they try at different times, and one gets through.
 */
export function proposerBackoff(random: Random): Backoff {
  return new Backoff(random, FIRST_PAUSE_MS, MAX_PAUSE_MS, 0);
}

/**
 * Runs `work` until it ends or a limit of the call is met: then the call ends at once, and `work`, which must look at its
 * signal before it sends anything, soon after.
 */
export function withinLimits<T>(
  clock: Clock,
  what: string,
  options: CallOptions,
  maybeApplied: () => boolean,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const refused = refusal(what, options);
  if (refused) return Promise.reject(refused);
  const over = new AbortController();
  return withDeadline(clock, what, options, work(over.signal), (limit) => {
    over.abort();
    return limit(maybeApplied());
  });
}

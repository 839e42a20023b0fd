// Decides how long a new client waits for its first connection (`connectTimeoutMs`) before it reports the cluster as
// unreachable. Seeds are the addresses that the program has passed to `connect`.

import { pausesOf, TimeoutError, type Clock } from "../../runtime/index.js";
import type { Discovery } from "./discovery.js";
import type { Link } from "./link.js";

export const DEFAULT_CONNECT_MS = 5000;
/** A resolver that never answers must not make a client wait forever. */
const MAX_CONNECT_MS = 30_000;

export const WAIT_ADVICE = "a program that may start before its cluster can pass connectTimeoutMs: Infinity to connect";

/**
 * Starts the timeout for reaching a first node, and returns a function that gives the milliseconds left. Pauses of this
 * process do not count. The default timeout also starts again when a slow first DNS lookup of a seed succeeds.
 */
export function connectDeadline(clock: Clock, seeds: readonly Link[], givenMs: number | undefined): () => number {
  const pauses = pausesOf(clock);
  const beganAtMs = clock.now();
  return () => {
    const waitedMs = pauses.runningSince(beganAtMs);
    if (givenMs !== undefined) return givenMs - waitedMs;
    const usableMs = Math.min(...seeds.map(({ end }) => end.dns?.usableForMs() ?? Infinity));
    const countedMs = Math.min(waitedMs, usableMs - pauses.pausedSince(clock.now() - usableMs));
    return Math.min(DEFAULT_CONNECT_MS - countedMs, MAX_CONNECT_MS - waitedMs);
  };
}

/**
 * Starts the timeout of a call that may have to connect first, and returns a function that gives the milliseconds left.
 * Pauses of this process count only if the program has given the timeout.
 */
export function callDeadline(clock: Clock, timeoutMs: number, isGiven: boolean): () => number {
  const beganAtMs = clock.now();
  return () => timeoutMs - (isGiven ? clock.now() - beganAtMs : pausesOf(clock).runningSince(beganAtMs));
}

/**
 * Waits for a connection to any node: for `timeoutMs`, and then while time is left. Rejects early if the cluster
 * refuses.
 */
export async function reachAny(discovery: Discovery, timeoutMs: number, leftMs: () => number): Promise<void> {
  const refused = new AbortController();
  let hasTimedOut = false;
  const attempts = discovery.trustedEnds.map((end) =>
    end.ready({ timeoutMs, signal: refused.signal }).catch((error: unknown) => {
      hasTimedOut ||= error instanceof TimeoutError;
      if (discovery.refusal() !== null) refused.abort();
      throw error;
    }),
  );
  try {
    await Promise.any(attempts);
  } catch (error) {
    const moreMs = Math.floor(leftMs());
    if (!hasTimedOut || refused.signal.aborted || moreMs <= 0) throw error;
    await reachAny(discovery, moreMs, leftMs);
  }
}

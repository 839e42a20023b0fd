// Measures how long a follower takes to acknowledge entries. server-core.ts calls these functions for each reply.
//
// The leader may resend entries while a follower syncs slowly, so there are two ways to measure. For example, entries
// are sent at 0 ms and again at 250 ms, and acknowledged at 300 ms:
//
// - From the original, they took 300 ms. This is `lastRoundTripMs`, which reveals a slow disk.
// - From the latest copy, they took 50 ms. The lowest such time is `minRoundTripMs`, which estimates the distance.

import type { Progress } from "./progress.js";
import type { ServerLog } from "./types.js";

/** The part of a leader's state that the measurement uses. */
interface Leader {
  readonly now: number;
  readonly log: ServerLog;
  isActive(follower: Progress): boolean;
}

/**
 * Returns when the leader first sent the entries that the follower has yet to acknowledge, or Infinity if there are
 * none. For a follower that has been silent for an election timeout, only the requests now in flight count.
 */
export function originalSendTime(leader: Leader, follower: Progress): number {
  if (!leader.isActive(follower)) return follower.oldestSentAt;
  return Math.min(follower.firstSentAt, follower.oldestSentAt);
}

/**
 * Updates the follower's round-trip times after its reply was handled. The last three arguments date from before the
 * reply. A send time is Infinity if it is unknown.
 */
export function measureRoundTrip(
  leader: Leader,
  follower: Progress,
  matchIndexBefore: number,
  originalSentAt: number,
  latestCopySentAt: number,
): void {
  const { now } = leader;
  const hasStored = follower.matchIndex > matchIndexBefore;
  const wasCaughtUp = matchIndexBefore >= leader.log.lastIndex;

  // Remember the time of the original only while its entries remain unacknowledged.
  follower.firstSentAt = hasStored || wasCaughtUp ? Infinity : originalSentAt;
  if (!hasStored) return;

  if (originalSentAt < Infinity) follower.lastRoundTripMs = now - originalSentAt;
  if (latestCopySentAt < Infinity) follower.minRoundTripMs = Math.min(follower.minRoundTripMs, now - latestCopySentAt);
}

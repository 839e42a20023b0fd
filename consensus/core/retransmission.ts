// Decides when a leader on a lossy network resends the requests that a follower has not answered.
//
// A small request is overdue after a fixed time. A large one may only be slow, and then each copy delays all later
// entries by as long again. So if the follower still answers its heartbeats, the leader resends a large request once,
// and then backs off: it adds the time that the thinnest link needs for the bytes in flight, and doubles that with each
// further copy. A large request that is acknowledged within the fixed time ends the backoff.

import { MIN_BYTES_PER_MS } from "../../runtime/index.js";
import type { ReplicaConfig } from "./config.js";
import type { Progress } from "./progress.js";

/** Up to this many bytes in flight, a copy does no harm on any link. */
const SMALL_BYTES = 4 << 10;
const MAX_BACKOFF = 16;

interface Leader {
  readonly now: number;
  readonly config: ReplicaConfig;
}

/**
 * The time after which a small request is overdue. It exceeds a heartbeat interval, so that even a silent follower gets
 * an empty heartbeat between two copies.
 */
function overdueMs({ config }: Leader): number {
  return Math.max(config.electionTimeoutMinMs / 2, 1.5 * config.heartbeatMs);
}

/**
 * Whether over `SMALL_BYTES` are in flight to the follower with no known loss, so that a resend could clog its link.
 */
export function awaitsLargeRequest(follower: Progress): boolean {
  return follower.inflightBytes > SMALL_BYTES && !follower.hasLost;
}

/** Whether the follower still replies while a large request is in flight, so that a thin link may explain a delay. */
function mayBeSlow(leader: Leader, follower: Progress): boolean {
  return awaitsLargeRequest(follower) && leader.now - follower.lastReplyAt < overdueMs(leader);
}

export function isOverdue(leader: Leader, follower: Progress): boolean {
  const backoffMs = (follower.resendBackoff * follower.inflightBytes) / MIN_BYTES_PER_MS;
  const timeoutMs = overdueMs(leader) + (mayBeSlow(leader, follower) ? backoffMs : 0);
  return leader.now - follower.oldestSentAt >= timeoutMs;
}

/** Records a resend, and backs off. Call it before the overdue requests are abandoned. */
export function onOverdue(leader: Leader, follower: Progress): void {
  follower.resentAt = leader.now;
  if (!mayBeSlow(leader, follower)) return;
  follower.resendBackoff = Math.min(Math.max(1, 2 * follower.resendBackoff), MAX_BACKOFF);
}

/** Ends the backoff if a reply has quickly acknowledged a large request, whose last copy was sent at `sentAt`. */
export function onAcknowledged(leader: Leader, follower: Progress, bytes: number, sentAt: number): void {
  if (bytes > SMALL_BYTES && leader.now - sentAt < overdueMs(leader)) follower.resendBackoff = 0;
}

import type { ClientEnd } from "../../labrpc/internal.js";
import type { Failover } from "./failover.js";
import type { LastReplies } from "./last-replies.js";
import type { Route } from "./route.js";

/** What a client knows about the servers of a service. All batchers of a pool share it. */
export interface Servers {
  /** The RPC endpoint of each server. */
  readonly ends: readonly ClientEnd[];
  /** The search for the leader. */
  readonly route: Route;
  readonly failover: Failover;
  readonly lastReplies: LastReplies;
  /** A moving estimate of the fastest recent round trip, in milliseconds. */
  fastestRttMs: number;
  /**
   * Twice the last round trip of any batcher, up to a limit. Each batcher waits at least this long for a reply, even if
   * it was idle and has not seen the servers slow down.
   */
  sharedTimeoutMs: number;
  /** The version of the state machine's rules: the highest that the servers have reported as in force. */
  rules: number;
}

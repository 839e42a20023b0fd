// A rule that only the replay of old logs needs: what a group below cluster version 4 kept of a shard that arrived.

import type { RestoredState } from "../../../kvraft/internal.js";
import { followsOldRule } from "../../../service/internal.js";

/**
 * Discards the parts of an arrived shard that the cluster version does not support, as the log's first replicas did.
 */
export function discardUnsupported(restored: RestoredState, clusterVersion: number): void {
  const { ttlClock } = restored.keyspace.leases;
  if (followsOldRule(clusterVersion, "arrivalsLoseTtlClock")) {
    ttlClock.set(0, 0);
  } else if (followsOldRule(clusterVersion, "arrivalsLoseDeadlines")) {
    // `set` without a third argument clears the deadlines.
    ttlClock.set(ttlClock.ms, ttlClock.wallMs);
  }
}

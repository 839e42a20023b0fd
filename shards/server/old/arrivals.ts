// A rule that only the replay of old logs needs: what a group below cluster version 4 kept of a shard that arrived.

import type { RestoredState } from "../../../kvraft/internal.js";
import { supports } from "../../../service/internal.js";

/**
 * Discards the parts of an arrived shard that the cluster version does not support, as the log's first replicas did.
 */
export function discardUnsupported(restored: RestoredState, clusterVersion: number): void {
  const { ttlClock } = restored.keyspace.leases;
  if (!supports(clusterVersion, "ttlDowntime")) {
    // Release 0.2.0 discarded the whole clock by which the shard's TTLs expire.
    ttlClock.set(0, 0);
  } else if (!supports(clusterVersion, "ttlDeadlines")) {
    // Release 0.3.0 kept the clock's time, but not its deadlines. `set` without a third argument clears them.
    ttlClock.set(ttlClock.ms, ttlClock.wallMs);
  }
}

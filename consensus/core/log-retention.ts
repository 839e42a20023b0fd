// Decides how much of the log a server retains when it compacts (§7). A follower that lags a little can then catch up
// from entries, and needs no snapshot.

import type { ReplicaConfig } from "./config.js";
import type { Progress } from "./progress.js";
import type { ServerLog, Snapshot } from "./types.js";

/**
 * A follower that has been silent for less than this may just be restarting, which takes minutes with a large state.
 */
const RESTART_MS = 600_000;

/**
 * Returns the highest index that compaction may drop. Of the entries that the snapshot covers, the log retains the
 * newest, up to a budget in bytes.
 *
 * The budget is normally `keptLogBytes`. While a follower is receiving a snapshot (`isCatchingUp`), the budget is at
 * least the snapshot's size, because entries of that size cost no more to send than a second snapshot. A snapshot that
 * fits in one message is cheap anyway, and does not raise the budget.
 */
export function compactionLimit(
  log: ServerLog,
  snapshot: Snapshot | null,
  config: ReplicaConfig,
  isCatchingUp: boolean,
): number {
  const snapshotBytes = snapshot?.data.length ?? 0;
  const retainsSnapshotSize = snapshotBytes > config.snapshotChunkBytes && isCatchingUp;
  let budgetBytes = Math.max(retainsSnapshotSize ? snapshotBytes : 0, config.keptLogBytes);

  // Walk back from the snapshot's last entry, and retain entries while they fit in the budget.
  let index = snapshot?.index ?? 0;
  while (index > log.lastIncludedIndex && budgetBytes > 0) {
    budgetBytes -= log.sizeAt(index);
    if (budgetBytes >= 0) index--;
  }
  return index;
}

/**
 * Like `compactionLimit`, for a log whose old entries have their data on disk. It also retains the entries that a
 * follower lacks, unless the follower has been silent for `RESTART_MS`, so that a restart does not cost the follower a
 * snapshot transfer. The snapshot's size and `maxLogEntries` bound what is retained.
 */
export function pagedCompactionLimit(
  state: {
    readonly log: ServerLog;
    readonly snapshot: Snapshot | null;
    readonly config: ReplicaConfig;
    readonly followers: readonly Progress[];
    readonly maxLogEntries: number;
    readonly now: number;
  },
  isCatchingUp: boolean,
): number {
  const { log, snapshot, config, followers, maxLogEntries, now } = state;
  const limit = compactionLimit(log, snapshot, config, isCatchingUp);

  // Find the slowest follower that may still come back. If there is none, `Math.min()` is Infinity.
  const recentFollowers = followers.filter(({ lastReplyAt }) => now - lastReplyAt < RESTART_MS);
  const lowestMatchIndex = Math.min(...recentFollowers.map(({ matchIndex }) => matchIndex));
  if (lowestMatchIndex >= limit) return limit;

  // Each of these values is an index up to which to drop, so a higher value retains less. Drop what the slowest
  // follower has already, and more if the rest would be too many entries or too many bytes.
  const limitByCount = (snapshot?.index ?? 0) - maxLogEntries;
  const limitBySize = compactionLimit(log, snapshot, config, /* isCatchingUp */ true);
  const limitForFollowers = Math.max(lowestMatchIndex, limitByCount, limitBySize);

  // Never drop more than the ordinary rule would.
  return Math.min(limit, limitForFollowers);
}

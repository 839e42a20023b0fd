import type { LeaderCommit } from "./core/index.js";

/**
 * Measures replication lag as time. It samples the leader's commit index and waits until that index is applied, so a
 * server that keeps pace under constant load shows a small lag although it is always a few entries behind.
 */
export class LagTracker {
  /** The sample whose commit index this server has yet to apply. */
  #awaited: LeaderCommit | null = null;
  /** Everything that the leader had committed by this time is known to be applied on this server. */
  currentAsOfMs = -Infinity;

  update(latest: LeaderCommit | null, appliedIndex: number): void {
    const isLatestApplied = latest !== null && appliedIndex >= latest.index;
    const sample = isLatestApplied ? latest : this.#awaited;
    if (sample !== null) {
      // Keep waiting for the same sample. Under constant load, the latest one would always be out of reach.
      if (appliedIndex < sample.index) return;
      this.currentAsOfMs = Math.max(this.currentAsOfMs, sample.at);
    }
    this.#awaited = latest;
  }
}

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
    // If even the latest sample is applied, it supersedes the older one that was awaited.
    if (latest !== null && appliedIndex >= latest.index) this.#awaited = latest;

    if (this.#awaited !== null && appliedIndex >= this.#awaited.index) {
      this.currentAsOfMs = Math.max(this.currentAsOfMs, this.#awaited.at);
      this.#awaited = null;
    }

    // Keep an awaited sample until it is applied. Under constant load, the latest sample would always be out of reach.
    this.#awaited ??= latest;
  }
}

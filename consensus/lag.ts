import type { LeaderCommit } from "./core/index.js";

/**
 * Measures replication lag as time. It samples the leader's commit index and waits until that index is applied, so a
 * server that keeps pace under constant load shows a small lag although it is always a few entries behind.
 */
export class LagTracker {
  /** The sample whose commit index this server has yet to apply. */
  #pending: LeaderCommit | null = null;
  /** Everything that the leader had committed by this time is known to be applied on this server. */
  appliedUpTo = -Infinity;

  update(latest: LeaderCommit | null, appliedIndex: number): void {
    if (latest !== null && appliedIndex >= latest.index) this.#pending = latest;
    if (this.#pending !== null && appliedIndex >= this.#pending.index) {
      this.appliedUpTo = Math.max(this.appliedUpTo, this.#pending.at);
      this.#pending = null;
    }
    this.#pending ??= latest;
  }
}

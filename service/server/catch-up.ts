// A new leader has every committed entry in its log, but may not have applied them all. Until it has *caught up*, it
// must not decide anything by its state, such as who owns a lease or how full the store is. One read barrier settles
// that for the whole term. The barrier costs a round trip, so it is passed only when a caller needs it.

import type { Rsm } from "./rsm.js";

export class CatchUp {
  readonly #rsm: Pick<Rsm<unknown, unknown>, "log" | "read">;
  #caughtUpTerm = 0;
  /** The latest read barrier, unless it has failed. */
  #barrier: { readonly term: number; readonly passed: Promise<unknown> } | undefined;

  constructor(rsm: Pick<Rsm<unknown, unknown>, "log" | "read">) {
    this.#rsm = rsm;
  }

  /** Whether this server has caught up as the leader of the present term. It stays false until `wait` is called. */
  get isDone(): boolean {
    return this.#caughtUpTerm === this.#rsm.log.getState().term;
  }

  /**
   * Resolves once this leader has caught up, and rejects as `Rsm.read` does. The callers of one term share a barrier,
   * and so keep their order.
   */
  wait(): Promise<unknown> {
    const { term } = this.#rsm.log.getState();
    if (this.#barrier?.term === term) return this.#barrier.passed;

    const passed = this.#rsm.read(() => {
      this.#caughtUpTerm = Math.max(this.#caughtUpTerm, term);
    });
    this.#barrier = { term, passed };
    passed.catch(() => {
      if (this.#barrier?.passed === passed) this.#barrier = undefined;
    });
    return passed;
  }

  /** Catches up as soon as this server leads, for a caller that can only poll `isDone`. */
  startAtEachElection(): void {
    const { log } = this.#rsm;
    const startIfLeader = (): void => {
      if (log.getState().isLeader && !this.isDone) void this.wait();
    };
    log.onStateChange(startIfLeader);
    startIfLeader();
  }
}

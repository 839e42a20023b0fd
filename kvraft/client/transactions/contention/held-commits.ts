// Cancels commits that are bound to fail, before they are sent. A commit is *held* while the Clerk has not sent it,
// because it must wait for earlier calls on its keys (service/client/order/key-order.ts).

import { getOrMake, KeyMap } from "../../../../runtime/index.js";
import { endEarly, type Call } from "../../../../service/internal.js";
import type { Condition, RangeCondition, SimpleOp } from "../../../commands.js";

/** Ends a cancelled commit. It never reaches a caller. */
const CANCELLED = new Error("this commit was cancelled before it was sent");

/**
 * The commits that wait behind earlier calls of their clerk. If an earlier transaction writes a key that one of them
 * has read, that commit would take a log entry and a sync only to fail. So it is cancelled before it is sent.
 */
export class HeldCommits {
  readonly #byReadKey = new KeyMap<Set<Call>>();

  /** Resolves to the result of a held commit, or to null if it was cancelled. */
  async track<T>(commit: Call, reads: readonly (Condition | RangeCondition)[], result: Promise<T>): Promise<T | null> {
    for (const [key] of reads) getOrMake(this.#byReadKey, key, () => new Set()).add(commit);
    try {
      return await result;
    } catch (error) {
      if (error === CANCELLED) return null;
      throw error;
    } finally {
      for (const [key] of reads) {
        const commits = this.#byReadKey.get(key);
        commits?.delete(commit);
        if (commits?.size === 0) this.#byReadKey.delete(key);
      }
    }
  }

  /** Cancels the held commits that have read a key which another transaction has just written. */
  cancelReadersOf(committed: readonly SimpleOp[]): void {
    if (this.#byReadKey.size === 0) return;
    for (const [, key] of committed) {
      const readers = this.#byReadKey.get(key) ?? [];
      for (const commit of readers) this.cancel(commit);
    }
  }

  /**
   * Cancels a commit if it is still held. A commit that is on its way is left alone: the store may apply it, and its
   * transaction must not run again then.
   */
  cancel(commit: Call): void {
    if (commit.isHeld && !commit.isOver) endEarly(commit, () => CANCELLED);
  }
}

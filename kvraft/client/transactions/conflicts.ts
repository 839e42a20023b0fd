// Finds out on which keys a transaction conflicts. The reply to a failed commit does not say that, so the conditions of
// consecutive attempts are compared. A condition says that a key or range is unchanged since the attempt read it, and
// its `operand` is the revision that the read saw.

import { KeyMap, KeySet } from "../../../runtime/index.js";
import type { Condition, RangeCondition } from "../../commands.js";

/** After this many failed attempts, a transaction joins the wait queues of the keys that have changed. */
const MAX_OPTIMISTIC_ATTEMPTS = 3;
/**
 * If a key has advanced by this many revisions between two attempts, it is clearly hot. The transaction then joins the
 * wait queues without using up its optimistic attempts.
 */
const FAR_BEHIND = 8;

/** The record of one transaction's failed attempts. */
export class Conflicts {
  /** Counts all failed attempts, including those that the clerk gave up without sending their commit. */
  failedAttempts = 0;
  /**
   * Counts the commits that the store has answered. While the transaction is still running, all of them have failed.
   */
  answeredCommits = 0;
  /** The condition of the last read that was found to be outdated. */
  latest: Condition | RangeCondition | undefined;
  /** The conditions that were last passed to `compare`. */
  #conditions: readonly (Condition | RangeCondition)[] = [];
  /** The keys that the transaction read and that other writers changed between two of its attempts. */
  #changed: KeySet | undefined;
  /** The most revisions by which one of those keys has advanced between two attempts. */
  #longestAdvance = 0;

  get hasConditions(): boolean {
    return this.#conditions.length > 0;
  }

  /** Like `latest`, but a transaction with a single read needs no second attempt to tell which one was outdated. */
  get suspect(): Condition | RangeCondition | undefined {
    return this.#conditions.length === 1 ? this.#conditions[0] : this.latest;
  }

  /** Notes the conditions of an attempt, and how they differ from those of the previous one. */
  compare(conditions: readonly (Condition | RangeCondition)[]): void {
    if (this.hasConditions) {
      const before = new KeyMap(this.#conditions.map(([key, , , operand]) => [key, operand]));
      // A range can seem changed after any write. Ranges come last among the conditions, so the conflict is blamed on a
      // range only if no single key has changed.
      this.latest = conditions.find(([key, , , operand]) => operand !== before.get(key) && before.has(key));
      for (const [key, , , operand] of conditions) {
        const advance = Number(operand) - Number(before.get(key) ?? operand);
        if (advance !== 0) (this.#changed ??= new KeySet()).add(key);
        if (advance > this.#longestAdvance) this.#longestAdvance = advance;
      }
    }
    this.#conditions = conditions;
  }

  /** Returns the keys that have changed, once another optimistic attempt is unlikely to succeed. */
  keysToQueueFor(): string[] {
    if (this.failedAttempts < MAX_OPTIMISTIC_ATTEMPTS && this.#longestAdvance < FAR_BEHIND) return [];
    return [...(this.#changed?.values() ?? [])];
  }
}

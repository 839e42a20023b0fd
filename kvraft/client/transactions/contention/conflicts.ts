// Finds out on which keys a transaction conflicts. The reply to a failed commit does not say that, so the conditions of
// consecutive attempts are compared. A condition says that a key or range is unchanged since the attempt read it.

import { KeyMap, KeySet } from "../../../../runtime/index.js";
import { ConditionAt, RANGE, type Condition, type RangeCondition } from "../../../commands.js";

/** After this many failed attempts, a transaction joins the wait queues of the keys that have changed. */
const MAX_OPTIMISTIC_ATTEMPTS = 3;
/**
 * If a key has advanced by this many revisions between two attempts, it is clearly hot. The transaction then joins the
 * wait queues without using up its optimistic attempts.
 */
const FAR_BEHIND = 8;

/**
 * Returns the revision in a condition. For a key, that is the revision of its last change. For a range, it is the
 * revision of the whole store at the time of the read.
 */
function revisionOf(condition: Condition | RangeCondition): number {
  return condition[ConditionAt.operand] as number;
}

/** The record of one transaction's failed attempts. */
export class Conflicts {
  /** Counts all failed attempts, including those that the clerk gave up without sending their commit. */
  failedAttempts = 0;
  /**
   * Counts the commits that the store has answered. While the transaction is still running, all of them have failed.
   */
  answeredCommits = 0;
  #lastOutdated: Condition | RangeCondition | undefined;
  /** The conditions that were last passed to `recordReads`. */
  #conditions: readonly (Condition | RangeCondition)[] = [];
  /** The keys that the transaction read and that other writers changed between two of its attempts. */
  #changed: KeySet | undefined;
  /** The most revisions by which one of those keys has advanced between two attempts. */
  #longestAdvance = 0;

  get lastOutdated(): Condition | RangeCondition | undefined {
    return this.#lastOutdated;
  }

  /** The read that has most likely caused the last conflict. If the transaction has only one read, it is that one. */
  get suspect(): Condition | RangeCondition | undefined {
    return this.#conditions.length === 1 ? this.#conditions[0] : this.lastOutdated;
  }

  /** Notes an attempt that is bound to fail, and sends no commit. `outdated` is the read at fault, if that is known. */
  recordDoomedAttempt(outdated: Condition | RangeCondition | undefined): void {
    this.#lastOutdated = outdated;
  }

  /** Notes the reads of an attempt. How they differ from those of the previous attempt shows why that one failed. */
  recordReads(conditions: readonly (Condition | RangeCondition)[]): void {
    this.#lastOutdated = undefined;
    if (this.#conditions.length > 0) this.#noteChanges(conditions);
    this.#conditions = conditions;
  }

  #noteChanges(conditions: readonly (Condition | RangeCondition)[]): void {
    // A key and a range's prefix may have the same text, so each kind has its own map.
    const keyRevisions = new KeyMap<number>();
    const rangeRevisions = new KeyMap<number>();
    const revisionsFor = (condition: Condition | RangeCondition): KeyMap<number> =>
      condition[ConditionAt.field] === RANGE ? rangeRevisions : keyRevisions;
    for (const before of this.#conditions) revisionsFor(before).set(before[ConditionAt.key], revisionOf(before));

    for (const condition of conditions) {
      const key = condition[ConditionAt.key];
      const previous = revisionsFor(condition).get(key);
      const revision = revisionOf(condition);
      if (previous === undefined || revision === previous) continue;

      // The first change is blamed. A range seems changed after any write to the store, because its revision is the
      // store's. But ranges come last among the conditions, so a range is blamed only if no single key has changed.
      this.#lastOutdated ??= condition;
      this.#changed ??= new KeySet();
      this.#changed.add(key);
      this.#longestAdvance = Math.max(this.#longestAdvance, revision - previous);
    }
  }

  /** Returns the keys that have changed, once another optimistic attempt is unlikely to succeed. */
  keysToQueueFor(): string[] {
    if (this.failedAttempts < MAX_OPTIMISTIC_ATTEMPTS && this.#longestAdvance < FAR_BEHIND) return [];
    return [...(this.#changed?.values() ?? [])];
  }
}

// Commits an attempt of a transaction (transaction.ts), after checking its size.

import { InvalidArgumentError, type KeyMap } from "../../../runtime/index.js";
import { Field, KeyValueAt, MAX_TRANSACTION_OPS, MAX_TRANSACTION_RANGES } from "../../commands.js";
import type { Condition, RangeCondition, TimedKeyValue } from "../../commands.js";
import type { Write } from "./write-buffer.js";

/** The clerk operation that a commit needs. */
export interface CommitHost {
  /** Tries to commit. Resolves to false if a key that the attempt read has changed. */
  readonly commit: (conditions: readonly (Condition | RangeCondition)[], writes: readonly Write[]) => Promise<boolean>;
}

/**
 * Commits `writes` if nothing that the attempt has read has changed. `readSet` has a condition for each key that it
 * read, and `ranges` for each range that it listed. Returns false if the attempt must run again.
 */
export async function commit(
  host: CommitHost,
  readSet: KeyMap<Condition>,
  ranges: readonly RangeCondition[],
  writes: readonly Write[],
): Promise<boolean> {
  // A listed range counts as one read.
  checkSize(readSet.size + ranges.length, ranges.length, writes.length);
  return await host.commit([...readSet.values(), ...ranges], writes);
}

function checkSize(reads: number, ranges: number, writes: number): void {
  if (ranges > MAX_TRANSACTION_RANGES) {
    throw new InvalidArgumentError(
      `a transaction may list at most ${MAX_TRANSACTION_RANGES} ranges; this one lists ${ranges}, so list a common prefix`,
    );
  }
  if (Math.max(reads, writes) <= MAX_TRANSACTION_OPS) return;
  throw new InvalidArgumentError(
    `a transaction may read at most ${MAX_TRANSACTION_OPS} keys and write as many; ` +
      `this one reads ${reads} and writes ${writes}, so split it`,
  );
}

/**
 * Returns the condition that a key is unchanged since it was read. Usually that compares `modified`, which is 0
 * for an absent key. But a key that kvraft 0.1 stored may also have `modified` 0. For such a key, the
 * condition compares the key's version.
 */
export function unchanged(key: string, row: TimedKeyValue | null): Condition {
  return row?.[KeyValueAt.modified] === 0
    ? [key, Field.version, "=", row[KeyValueAt.version]]
    : [key, Field.modified, "=", row?.[KeyValueAt.modified] ?? 0];
}

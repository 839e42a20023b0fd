// Commits an attempt of a transaction (transaction.ts) in a form that the cluster version allows. Below version 5, it
// replaces the increments with puts of their sums. Below version 6, it refuses a large transaction.

import { InvalidArgumentError, KeyMap, KeySet } from "../../../runtime/index.js";
import { VersionError } from "../../../service/internal.js";
import {
  Field,
  KeyValueAt,
  MAX_SMALL_TRANSACTION_OPS,
  MAX_TRANSACTION_OPS,
  MAX_TRANSACTION_RANGES,
} from "../../commands.js";
import type { Compacted, Condition, EntryResult, RangeCondition, TimedKeyValue } from "../../commands.js";
import { explainLargeTransaction } from "../request-size.js";
import type { TransactionOrder } from "./transaction-order.js";
import { withSums } from "./sums.js";
import { errorOfIncrement, isIncrement, type Write } from "./write-buffer.js";

/** The clerk operations that a commit needs. */
export interface CommitHost {
  /** Reads a key at revision `at`, or at the latest revision if `at` is 0. */
  readonly read: (key: string, at: number) => Promise<EntryResult | Compacted>;
  /**
   * Tries to commit. Resolves to false if a key that the attempt read has changed. With no writes, it only checks the
   * conditions.
   */
  readonly commit: (conditions: readonly (Condition | RangeCondition)[], writes: readonly Write[]) => Promise<boolean>;
  /** Whether a commit has found that the cluster version is too low for an increment. */
  lacksIncrements: boolean;
  /** Called when `commit` in this file sets `lacksIncrements`. */
  readonly onLackingIncrements: () => void;
  /** Decides when the transaction may go on, among the other calls of its clerk. */
  readonly order: TransactionOrder;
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
  const reads = countReads(readSet, ranges, writes);
  checkSize(reads, ranges.length, writes.length);

  const isLarge = Math.max(reads, writes.length) > MAX_SMALL_TRANSACTION_OPS;
  const conditions = [...readSet.values(), ...ranges];
  const hasIncrements = writes.some(isIncrement);
  // Sums cannot help a large transaction, because any version that allows its size also has increments.
  const needsSums = hasIncrements && host.lacksIncrements && !isLarge;

  if (needsSums) return await commitSums(host, readSet, conditions, writes);

  try {
    return await host.commit(conditions, writes);
  } catch (error) {
    if (isLarge) throw explainLargeTransaction(error, describeSize(reads, writes.length));
    const areIncrementsUnsupported = hasIncrements && error instanceof VersionError && !error.maybeApplied;
    if (!areIncrementsUnsupported) throw error;
  }

  // The commit has just shown that the cluster version has no increments.
  host.lacksIncrements = true;
  host.onLackingIncrements();
  return await commitSums(host, readSet, conditions, writes);
}

/**
 * Counts the reads against the limits. A listed range counts as one, and so does an incremented key, because the
 * fallback to sums reads it. A transaction that is far from every limit skips the search for those keys.
 */
function countReads(readSet: KeyMap<Condition>, ranges: readonly RangeCondition[], writes: readonly Write[]): number {
  const reads = readSet.size + ranges.length;
  if (reads + writes.length <= MAX_SMALL_TRANSACTION_OPS) return reads;
  return reads + incrementedKeys(writes).filter((key) => !readSet.has(key)).length;
}

function checkSize(reads: number, ranges: number, writes: number): void {
  if (ranges > MAX_TRANSACTION_RANGES) {
    throw new InvalidArgumentError(
      `a transaction may list at most ${MAX_TRANSACTION_RANGES} ranges; this one lists ${ranges}, so list a common prefix`,
    );
  }
  if (Math.max(reads, writes) <= MAX_TRANSACTION_OPS) return;
  throw new InvalidArgumentError(
    `a transaction may read at most ${MAX_TRANSACTION_OPS} keys and write as many; ${describeSize(reads, writes)}, so split it`,
  );
}

const describeSize = (reads: number, writes: number): string => `this one reads ${reads} and writes ${writes}`;

function incrementedKeys(writes: readonly Write[]): string[] {
  return [...new KeySet(writes.filter(isIncrement).map(([, key]) => key)).values()];
}

/** Reads the incremented keys, and puts their sums. The commit checks these reads, so they may see any revision. */
async function commitSums(
  host: CommitHost,
  readSet: KeyMap<Condition>,
  conditions: readonly (Condition | RangeCondition)[],
  writes: readonly Write[],
): Promise<boolean> {
  const readLatest = async (key: string): Promise<[string, EntryResult]> => {
    const read = host.read(key, /* at: */ 0);
    // Like any read of the transaction, this one is reported to `order`. The latest revision is never compacted.
    const entry = (await host.order.trackRead(key, /* isPrefix: */ false, read)) as EntryResult;
    return [key, entry];
  };
  const found = await Promise.all(incrementedKeys(writes).map(readLatest));

  const checked = [...conditions];
  for (const [key, entry] of found) {
    const [, row] = entry;
    const condition = unchanged(key, row);
    const earlier = readSet.get(key);
    if (earlier === undefined) {
      // Adding it at the front keeps the conditions of ranges last, which conflicts.ts relies on.
      checked.unshift(condition);
    } else if (!isSameCondition(earlier, condition)) {
      // The key has changed since the function read it, and the commit might not notice. Suppose that the function saw
      // no key, this read sees one, and it is deleted again. The condition "absent" then holds, but the sum is wrong.
      return false;
    }
  }

  const sums = withSums(writes, new KeyMap(found));
  if ("puts" in sums) return await host.commit(checked, sums.puts);

  // An increment is refused. As on the server, that is an error only if the reads are still current, and otherwise the
  // transaction runs again. A commit without writes finds out which it is.
  const areReadsCurrent = await host.commit(checked, []);
  if (areReadsCurrent) throw errorOfIncrement(writes, sums.refusal);
  return false;
}

/** The conditions of `unchanged` consist of strings and numbers, so they can be compared as text. */
function isSameCondition(a: Condition, b: Condition): boolean {
  return a.join() === b.join();
}

/**
 * Returns the condition that a key is unchanged since it was read. Usually that compares `modified`, which is 0
 * for an absent key. But in cluster version 1, the keys that kvraft 0.1 wrote also have `modified` 0. For those, the
 * condition compares the key's version.
 */
export function unchanged(key: string, row: TimedKeyValue | null): Condition {
  return row?.[KeyValueAt.modified] === 0
    ? [key, Field.version, "=", row[KeyValueAt.version]]
    : [key, Field.modified, "=", row?.[KeyValueAt.modified] ?? 0];
}

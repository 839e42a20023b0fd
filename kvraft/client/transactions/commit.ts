// Builds the command with which an attempt of a transaction commits: "if nothing that I have read has changed, then
// apply these writes". requests.ts sends it.

import { Internal, InvalidArgumentError, KeySet } from "../../../runtime/index.js";
import type { Span as KeysAndPrefixes } from "../../../service/internal.js";
import { MAX_TRANSACTION_OPS, MAX_TRANSACTION_RANGES, OpAt, OpKind } from "../../commands.js";
import type { Condition, RangeCondition, SimpleOp } from "../../commands.js";
import { checkTransactionBytes } from "../request-size.js";
import type { SnapshotReads } from "./snapshot-reads.js";
import { isIncrement, isRangeDelete, type Write } from "./write-buffer.js";

export interface Commit {
  readonly conditions: readonly (Condition | RangeCondition)[];
  readonly writes: readonly Write[];
  readonly command: readonly [
    typeof OpKind.transaction,
    Commit["conditions"],
    then: readonly SimpleOp[],
    otherwise: [],
  ];
  readonly span: KeysAndPrefixes;
}

/** @throws InvalidArgumentError if the attempt has read or written too much. */
export function commitOf(reads: SnapshotReads, writes: readonly Write[]): Commit {
  const ranges = reads.rangeConditions();
  const conditions = [...reads.keyConditions.values(), ...ranges];
  // A listed range counts as one read.
  checkSize(conditions.length, ranges.length, writes.length);

  // The store accepts increments in a transaction, but the type of its command omits them. Hence the cast.
  const command: Commit["command"] = [OpKind.transaction, conditions, writes as readonly SimpleOp[], []];
  checkTransactionBytes(command);
  return { conditions, writes, command, span: writtenSpanOf(conditions, writes) };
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
 * Returns the keys and prefixes by which the service client orders a commit among the Clerk's calls. Those are only the
 * written ones, so that transactions which read a common key do not wait for each other.
 *
 * A key is *commuting* if the transaction does nothing with it but increment it. The order of such increments does not
 * matter, so they do not wait for each other.
 */
function writtenSpanOf(conditions: Commit["conditions"], writes: readonly Write[]): KeysAndPrefixes {
  const keys: string[] = [];
  const prefixes: string[] = [];
  const incremented: string[] = [];
  for (const write of writes) {
    const key = write[OpAt.key];
    if (isIncrement(write)) {
      incremented.push(key);
    } else if (isRangeDelete(write)) {
      prefixes.push(key);
    } else {
      keys.push(key);
    }
  }
  if (incremented.length === 0) return { keys, prefixes };

  // An incremented key that is also put, deleted or read does not commute, and is ordered like any written key.
  const commuting = new KeySet(incremented);
  for (const key of keys) commuting.delete(key);
  for (const [key] of conditions) commuting.delete(key);
  for (const key of incremented) if (!commuting.has(key)) keys.push(key);

  // `Contender.onHeld` wants the likeliest cause of a wait last. Commuting keys rarely wait, so they go first.
  return { keys: [...commuting.values(), ...keys], prefixes, [Internal.commuting]: commuting };
}

/** Returns the written keys on which a commit takes turns with other transactions: all but the commuting ones. */
export function keysThatNeedTurns({ span }: Commit): readonly string[] {
  const commuting = span[Internal.commuting];
  return commuting === undefined ? span.keys : span.keys.filter((key) => !commuting.has(key));
}

// Explains the timeout of a transaction that was delayed by a key. The explanation ends with advice, and the right
// advice depends on the cause:
// - The transaction waited in a long queue. `incrementOnCommit` may help, because increments need no turn on the key.
// - Its commits kept failing, because other writers changed what it had read. Here `incrementOnCommit` would do harm:
//   writers that use it no longer wait for this transaction, and change the key even more often.
//
// A transaction waits behind earlier calls of its own clerk, or for a key's lock behind other clerks (contention.ts).
// Its *turn* on the key lasts from the end of those waits to the reply to its commit.

import { ConditionAt, RANGE, type Condition, type RangeCondition } from "../../commands.js";
import { show } from "../../errors.js";
import type { WaitReport } from "./load-shedding.js";

/** A transaction waits for its clerk's earlier calls on a key or a range, or for the lock of a key. */
export type WaitKind = "key" | "range" | "lock";

/** The waits and conflicts that a transaction has met before its timeout. */
export interface Setbacks {
  /**
   * Its latest wait. Undefined if waiting is not to blame: the transaction has not waited, or it has spent more than
   * half of its timeout in its own turn.
   */
  readonly wait: WaitReport | undefined;
  readonly waitKind: WaitKind;
  /** Whether it is known to read nothing. */
  readonly isWriteOnly: boolean;
  /** How many of its commits have failed, because something that it had read was changed. */
  readonly failedCommits: number;
  /** The read that was last found to be outdated, if that is known. */
  readonly outdated: Condition | RangeCondition | undefined;
  /**
   * Whether its conflicts seem to come from other transactions, which queue for the key's lock. Otherwise they seem to
   * come from plain writes, which ignore the lock.
   */
  readonly losesToTransactions: boolean;
  /** Whether it has kept losing although it had its locks, which shows that the other writers do not queue. */
  readonly isStarved: boolean;
  /** How long its current attempt has run. */
  readonly attemptMs: number;
  /** How long its last attempt with a failed commit took. */
  readonly failedAttemptMs: number;
  readonly timeoutMs: number;
}

/**
 * This many failed commits in a row point to other writers. Up to three are normal, because a transaction may try that
 * often before it joins a wait queue.
 */
const MIN_LOSING_STREAK = 4;

const INCREMENT_ADVICE = "If they only add to a number there, use incrementOnCommit, which needs no turn";
const LOAD_ADVICE = "Make fewer or quicker calls there, or raise timeoutMs";
const WRITES_ADVICE = "Make fewer writes there, or raise timeoutMs";
const STARVATION_ADVICE = "They do not wait for its turn, so pause them until it has committed";
/** Ranges have no wait queues. But if all writers of a range also write one common key, they take turns on that key. */
export const RANGE_ADVICE =
  "Transactions take no turns on a range, so let each writer there use a transaction that also writes one key that this one reads";

/** Returns the explanation for the timeout's message, or undefined if no other call is to blame. */
export function explainTimeout(setbacks: Setbacks): string | undefined {
  const { wait, waitKind, failedCommits, attemptMs, timeoutMs } = setbacks;
  if (wait === undefined) {
    // If the current attempt has used up most of the time, the transaction itself is to blame.
    if (failedCommits === 0 || isSlow(attemptMs, timeoutMs)) return undefined;
    return blameConflicts(setbacks);
  }
  return waitKind === "lock" ? explainWaitForLock(wait, setbacks) : explainWaitInClerk(wait, setbacks);
}

/** The transaction waited for a key's lock, behind other Clerks. */
function explainWaitForLock(wait: WaitReport, setbacks: Setbacks): string {
  if (setbacks.failedCommits > 0 && !setbacks.losesToTransactions) return blameConflicts(setbacks);
  const place = placeOf(wait.key, /* isPrefix: */ false);
  return `It queued for ${place} behind the transactions of other Clerks. ${INCREMENT_ADVICE}`;
}

/** The transaction waited behind calls of its own Clerk. */
function explainWaitInClerk(wait: WaitReport, setbacks: Setbacks): string {
  const place = placeOf(wait.key, /* isPrefix: */ setbacks.waitKind === "range");

  // A first attempt often reads a key just before an earlier call of the Clerk writes it. So one failed commit is
  // normal for a transaction that has really had to wait.
  const hasReallyWaited = wait.isWaiting || wait.othersHadTurns;
  const normalFailures = hasReallyWaited ? 1 : 0;
  if (setbacks.failedCommits > normalFailures) return blameConflicts(setbacks);

  // The commits of the transactions ahead may have failed again and again.
  if (wait.losingStreak !== undefined && wait.losingStreak.commits >= MIN_LOSING_STREAK) {
    const changed = placeOfRead(wait.losingStreak.outdated);
    return `It waited for ${place} behind transactions that keep losing to other writers of ${changed}. ${WRITES_ADVICE}`;
  }

  // If no other transaction had a turn, the cause may be one slow call ahead, and not the number of waiters.
  if (!wait.othersHadTurns) return `It waited for earlier calls of this Clerk on ${place}. ${LOAD_ADVICE}`;

  // A transaction that reads nothing is not adding to a number, so `incrementOnCommit` cannot replace it.
  const advice = setbacks.isWriteOnly ? LOAD_ADVICE : INCREMENT_ADVICE;
  return `It contended for ${place}, for which ${wait.waiters} of this Clerk's transactions were waiting. ${advice}`;
}

function blameConflicts(setbacks: Setbacks): string {
  const { failedCommits, failedAttemptMs, outdated, timeoutMs } = setbacks;
  const place = placeOfRead(outdated);
  if (isSlow(failedAttemptMs, timeoutMs)) {
    return (
      `One attempt took ${Math.round(failedAttemptMs)} ms, which left too little time to run again ` +
      `after another writer changed ${place}. Make the transaction quicker, or raise timeoutMs`
    );
  }
  const keyAdvice = setbacks.isStarved ? STARVATION_ADVICE : WRITES_ADVICE;
  const advice = isRangeRead(outdated) ? RANGE_ADVICE : keyAdvice;
  return `Other writers changed ${place} after it had read there, so ${failedCommits} of its commits failed. ${advice}`;
}

function isSlow(attemptMs: number, timeoutMs: number): boolean {
  return attemptMs > timeoutMs / 2;
}

function isRangeRead(read: Condition | RangeCondition | undefined): boolean {
  return read?.[ConditionAt.field] === RANGE;
}

function placeOfRead(read: Condition | RangeCondition | undefined): string {
  return read === undefined ? "a key or range" : placeOf(read[ConditionAt.key], isRangeRead(read));
}

function placeOf(key: string, isPrefix: boolean): string {
  return `${isPrefix ? "the keys under" : "the key"} ${show(key)}`;
}

// Explains the timeout of a transaction that was held up on a key. Each cause has its own remedy: `incrementOnCommit`
// shortens a queue of transactions that read, but it starves a transaction that loses to other writers even more.

import { ConditionAt, RANGE, type Condition, type RangeCondition } from "../../commands.js";
import { show } from "../../errors.js";
import type { WaitReport } from "./load-shedding.js";

/** A transaction waits for its clerk's earlier calls on a key or a range, or for the lock of a key. */
export type WaitKind = "key" | "range" | "lock";

/** What has happened to a transaction by the time of its timeout. */
export interface Setbacks {
  /** Its latest wait. Undefined if it has not waited, or if its own turn then took most of the time. */
  readonly wait: WaitReport | undefined;
  readonly waitKind: WaitKind;
  readonly hasRead: boolean;
  /** How many of its commits have failed, because something that it had read was changed. */
  readonly conflicts: number;
  /** The read that was last found to be outdated, if that is known. */
  readonly outdated: Condition | RangeCondition | undefined;
  /** Whether other transactions queue for the key's lock, and this one has not lost while it held that lock. */
  readonly losesToTransactions: boolean;
  /** Whether its current attempt took most of the time. */
  readonly isAttemptSlow: boolean;
}

const INCREMENT_ADVICE =
  "If they only add to a number there, use incrementOnCommit, which needs no turn from cluster version 5 on";
const LOAD_ADVICE = "Make fewer or quicker calls there, or raise timeoutMs";

/** Returns the explanation for the timeout's message, or undefined if no other call is to blame. */
export function explainTimeout(setbacks: Setbacks): string | undefined {
  const { wait, waitKind, conflicts } = setbacks;
  if (wait === undefined) return conflicts > 0 && !setbacks.isAttemptSlow ? blameWriters(setbacks) : undefined;
  const place = placeOf(wait.key, waitKind === "range");
  if (waitKind === "lock") {
    if (conflicts > 0 && !setbacks.losesToTransactions) return blameWriters(setbacks);
    return `It queued for ${place} behind the transactions of other Clerks. ${INCREMENT_ADVICE}`;
  }
  // One conflict does not outweigh a wait among the clerk's own calls, because a first attempt often reads too early.
  const toleratedConflicts = wait.isWaiting || wait.hasQueued ? 1 : 0;
  if (conflicts > toleratedConflicts) return blameWriters(setbacks);
  if (!wait.hasQueued) return `It waited for earlier calls of this Clerk on ${place}. ${LOAD_ADVICE}`;
  const advice = setbacks.hasRead ? INCREMENT_ADVICE : LOAD_ADVICE;
  return `It contended for ${place}, for which ${wait.waiters} of this Clerk's transactions were waiting. ${advice}`;
}

function blameWriters({ conflicts, outdated }: Setbacks): string {
  const place =
    outdated === undefined
      ? "a key or range"
      : placeOf(outdated[ConditionAt.key], outdated[ConditionAt.field] === RANGE);
  return (
    `Other writers kept changing ${place} after it had read there, so ${conflicts} of its commits failed. ` +
    "Transactions that read a key take turns, but plain writes and increments do not. " +
    "Pause such writes, or raise timeoutMs"
  );
}

function placeOf(key: string, isPrefix: boolean): string {
  return `${isPrefix ? "the keys under" : "the key"} ${show(key)}`;
}

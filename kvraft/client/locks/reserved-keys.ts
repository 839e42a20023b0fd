// Keeps a program's own keys out of the wait queues of locks and jobs. Each key in such a queue counts as a holder, so
// "locks/door/state" would block the lock "door" until somebody deleted that key.
//
// Only the Clerk refuses these writes. The servers accept them, because that is how etcd's clients take a lock.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { isInQueue, isQueueKey, JOBS, LOCKS, OpAt, OpKind, PutForAt } from "../../commands.js";
import { show } from "../../errors.js";
import type { KeyedStep } from "../keyed-steps.js";

/** These kinds create no key, so a program can still read and delete one that is in a queue. */
const HARMLESS_KINDS: readonly number[] = [OpKind.get, OpKind.delete, OpKind.deleteRange, OpKind.touch];

/** Returns the lock or job in whose wait queue a key is, in words, or undefined if there is none. */
function queueOwnerOf(key: string): string | undefined {
  // Every write runs this check, and comparing one character is several times faster than `startsWith`.
  const mayBeQueueKey = key[0] === LOCKS[0] || key[0] === JOBS[0];
  if (!mayBeQueueKey || !isQueueKey(key)) return undefined;
  const [root, kind] = key.startsWith(LOCKS) ? [LOCKS, "lock"] : [JOBS, "job"];
  const queue = key.slice(0, key.lastIndexOf("/") + 1);
  // A key such as "locks/door" is in no queue, because each queue has a name and a further slash.
  if (queue === root || !isInQueue(queue, key)) return undefined;
  return `the ${kind} ${show(queue.slice(root.length, -1))}`;
}

/** Whether a key is in the wait queue of a lock or a job. */
export function isLockKey(key: string): boolean {
  return queueOwnerOf(key) !== undefined;
}

/** @throws InvalidArgumentError if a step would put a key into a wait queue, other than to wait there. */
export function refuseQueueWrite(call: string | undefined, step: KeyedStep): void {
  const key = step[OpAt.key];
  const owner = queueOwnerOf(key);
  if (owner === undefined || HARMLESS_KINDS.includes(step[0])) return;

  const isWaiter = step[0] === OpKind.putFor && step[PutForAt.queue] !== undefined;
  if (isWaiter) return;
  throw new InvalidArgumentError(
    `${call} cannot write ${show(key)}, because that key would count as a holder of ${owner} and block it; ` +
      `keep your own keys outside "${LOCKS}" and "${JOBS}"`,
  );
}

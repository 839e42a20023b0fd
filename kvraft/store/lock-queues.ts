import { chargeBytes, KeyMap, KeySet } from "../../runtime/index.js";
import { isInQueue, JOBS, LOCKS } from "../commands.js";

/** The clerk keeps its wait queues below these prefixes. */
export const QUEUE_ROOTS = [JOBS, LOCKS] as const;

/** Whether the index may hold a key. Replicas count their heap by this. */
export function isQueueKey(key: string): boolean {
  return key.startsWith(LOCKS) || key.startsWith(JOBS);
}

/**
 * An index of the keys in each wait queue of a lock, semaphore or job, so that reading a queue skips those nested in it. It is
 * derived from the store's keys.
 */
export class LockQueues {
  /** The keys of each wait queue, by its prefix. Most queues have one key, which is stored without a Set. */
  readonly #members = new KeyMap<string | KeySet>();

  /** Updates the index. `change` is 1 if the key was created, and -1 if it was deleted. */
  count(key: string, change: number): void {
    if (!isQueueKey(key)) return;
    chargeBytes(key.length);
    const queue = key.slice(0, key.lastIndexOf("/") + 1);
    if (!isInQueue(queue, key)) return;
    const members = this.#members.get(queue);
    if (change < 0) {
      if (typeof members !== "object" || (members.delete(key) && members.size === 0)) this.#members.delete(queue);
    } else if (typeof members === "object") members.add(key);
    else this.#members.set(queue, members === undefined ? key : new KeySet([members, key]));
  }

  /** Returns the number of keys in a queue, or undefined if this prefix is not counted. */
  lengthOf(queue: string): number | undefined {
    if (!isQueueKey(queue) || !queue.endsWith("/")) return undefined;
    const members = this.#members.get(queue);
    return typeof members === "string" ? 1 : (members?.size ?? 0);
  }

  /** Returns the keys of a queue, in no particular order. */
  keysOf(queue: string): string[] {
    const members = this.#members.get(queue);
    return typeof members === "string" ? [members] : [...(members?.values() ?? [])];
  }
}

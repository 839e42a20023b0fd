import { isInLine, JOBS, LOCKS } from "./commands.js";

/** The clerk keeps its wait queues below these prefixes. */
export const QUEUE_ROOTS = [JOBS, LOCKS] as const;

function isQueueKey(key: string): boolean {
  return key.startsWith(LOCKS) || key.startsWith(JOBS);
}

/** The length of each wait queue of a lock, semaphore or job, so that joining one scans nothing. It is derived from the keys. */
export class LockQueues {
  readonly #lengths = new Map<string, number>();

  /** `change`: 1 for a key that was created, -1 for one that was deleted. */
  count(key: string, change: number): void {
    if (!isQueueKey(key)) return;
    const queue = key.slice(0, key.lastIndexOf("/") + 1);
    if (!isInLine(queue, key)) return;
    const length = (this.#lengths.get(queue) ?? 0) + change;
    if (length === 0) this.#lengths.delete(queue);
    else this.#lengths.set(queue, length);
  }

  /** Returns the number of keys in a queue, or undefined if this prefix is not counted. */
  lengthOf(queue: string): number | undefined {
    return isQueueKey(queue) && queue.endsWith("/") ? (this.#lengths.get(queue) ?? 0) : undefined;
  }
}

import { isInQueue, JOBS, LOCKS } from "../commands.js";

/** The clerk keeps its wait queues below these prefixes. */
export const QUEUE_ROOTS = [JOBS, LOCKS] as const;

function isQueueKey(key: string): boolean {
  return key.startsWith(LOCKS) || key.startsWith(JOBS);
}

/** The keys of each wait queue of a lock, semaphore or job, so that reading one skips the queues nested in it. Derived from the keys. */
export class LockQueues {
  /** Most queues have a single key, which takes no Set. */
  readonly #members = new Map<string, string | Set<string>>();

  /** `change`: 1 for a key that was created, -1 for one that was deleted. */
  count(key: string, change: number): void {
    if (!isQueueKey(key)) return;
    const queue = key.slice(0, key.lastIndexOf("/") + 1);
    if (!isInQueue(queue, key)) return;
    const members = this.#members.get(queue);
    if (change < 0) {
      if (typeof members !== "object" || (members.delete(key) && members.size === 0)) this.#members.delete(queue);
    } else if (typeof members === "object") members.add(key);
    else this.#members.set(queue, members === undefined ? key : new Set([members, key]));
  }

  /** Returns the number of keys in a queue, or undefined if this prefix is not counted. */
  lengthOf(queue: string): number | undefined {
    if (!isQueueKey(queue) || !queue.endsWith("/")) return undefined;
    const members = this.#members.get(queue);
    return typeof members === "string" ? 1 : (members?.size ?? 0);
  }

  /** Returns the keys of a queue, in no particular order. */
  keysOf(queue: string): string[] {
    const members = this.#members.get(queue) ?? [];
    return typeof members === "string" ? [members] : [...members];
  }
}

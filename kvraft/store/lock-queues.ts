import { chargeBytes, KeyMap, KeySet } from "../../runtime/index.js";
import { isInQueue, isQueueKey, JOBS, LOCKS } from "../commands.js";

/** The clerk keeps its wait queues below these prefixes. */
export const QUEUE_ROOTS = [JOBS, LOCKS] as const;

/** Most queues are short, and an array takes much less heap than a set. */
type Members = readonly string[] | KeySet;
/** A queue with more keys than this becomes a set. It becomes an array again at half of this. */
const MAX_ARRAY_KEYS = 16;

const sizeOf = (members: Members): number => (members instanceof KeySet ? members.size : members.length);

function withKey(members: Members, key: string): Members {
  if (members instanceof KeySet) return members.add(key);
  if (members.includes(key)) return members;
  return members.length < MAX_ARRAY_KEYS ? members.concat(key) : new KeySet(members).add(key);
}

function withoutKey(members: Members, key: string): Members {
  if (!(members instanceof KeySet)) return members.includes(key) ? members.toSpliced(members.indexOf(key), 1) : members;
  members.delete(key);
  return members.size > MAX_ARRAY_KEYS / 2 ? members : [...members.values()];
}

/**
 * An index of the keys in each wait queue of a lock, semaphore or job. It is derived from the store's keys.
 *
 * A queue is the keys directly below a prefix: "a/1" is in the queue "a/", but "a/b/1" is in the queue "a/b/". Without
 * the index, reading "a/" would have to scan the keys of "a/b/" too.
 */
export class LockQueues {
  /** The keys of each wait queue, by its prefix. A single key is stored without an array. */
  readonly #members = new KeyMap<Members | string>();

  /** Adds a new key of the store to its queue, if it belongs to one. */
  add(key: string): void {
    this.#update(key, withKey);
  }

  /** Removes a deleted key from its queue, if it belongs to one. */
  remove(key: string): void {
    this.#update(key, withoutKey);
  }

  #update(key: string, change: (members: Members, key: string) => Members): void {
    if (!isQueueKey(key)) return;
    chargeBytes(key.length);
    const queue = key.slice(0, key.lastIndexOf("/") + 1);
    if (!isInQueue(queue, key)) return;

    const next = change(this.#membersOf(queue), key);
    if (sizeOf(next) === 0) {
      this.#members.delete(queue);
    } else if (sizeOf(next) === 1) {
      this.#members.set(queue, (next as readonly [string])[0]);
    } else {
      this.#members.set(queue, next);
    }
  }

  /** Returns the number of keys in a queue, or undefined if this prefix is not counted. */
  lengthOf(queue: string): number | undefined {
    if (!isQueueKey(queue) || !queue.endsWith("/")) return undefined;
    return sizeOf(this.#membersOf(queue));
  }

  /** Returns the keys of a queue, in no particular order. */
  keysOf(queue: string): string[] {
    return [...this.#membersOf(queue).values()];
  }

  #membersOf(queue: string): Members {
    const stored = this.#members.get(queue) ?? [];
    return typeof stored === "string" ? [stored] : stored;
  }
}

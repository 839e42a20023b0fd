// `Clerk.observe`: follows who holds a lock or leads an election, by listing and watching the lock's wait queue.

import { abortingOnReturn, KeyMap } from "../../../runtime/index.js";
import type { Changes, Entry } from "../../entry.js";
import { isInQueue } from "../../commands.js";
import { listAndWatch } from "../watches/list-and-watch.js";
import type { LockStore } from "./lock.js";

/** The leader of an election, or the holder of a lock. */
export interface Holder {
  /** The fencing token of the holder's lock. */
  readonly token: number;
  /** The value that the holder passed to `elect`, such as its address or name. */
  readonly value: string;
}

/**
 * Yields the head of a wait queue, first the current one and then each new one, or null if the queue is empty. No
 * holder is skipped unless the watch falls behind compaction, in which case it continues with the current head. It ends
 * when the clerk closes, and throws if the clerk `wasClosed` before the call.
 */
export function observe(
  store: Pick<LockStore, "entries" | "watch">,
  prefix: string,
  options: { readonly signal?: AbortSignal },
  wasClosed: boolean,
): AsyncIterable<Holder | null> {
  return abortingOnReturn("observe", options.signal, (signal) =>
    headsOf(prefix, listAndWatch(store, prefix, { signal }, wasClosed)),
  );
}

async function* headsOf(prefix: string, items: AsyncIterable<Changes>): AsyncGenerator<Holder | null> {
  // The map keeps the order of the queue, because a new key has the highest creation revision.
  const queue = new KeyMap<Entry>();
  let previous: Head | null | undefined;
  for await (const { changes } of items) {
    for (const change of changes) {
      if (change.type === "delete") {
        queue.delete(change.key);
      } else if (isInQueue(prefix, change.key)) {
        putInQueue(queue, change.entry);
      }
    }

    const [first] = queue.values();
    const head = first === undefined ? null : headOf(first);
    const mustYield = previous === undefined || isNews(previous, head);
    previous = head;
    if (mustYield) yield head === null ? null : { token: head.token, value: head.value };
  }
}

/** The first key of a wait queue, with the revision of its last change. */
interface Head extends Holder {
  readonly modified: number;
}

function headOf({ created, value, modified }: Entry): Head {
  return { token: created, value: String(value), modified };
}

/** Whether the observer must be told of `head`. Null stands for an empty queue. */
function isNews(previous: Head | null, head: Head | null): boolean {
  if (previous === null || head === null) return previous !== head;
  if (previous.token !== head.token) return true;

  // A bug or damaged data can make a replica diverge from the others, and the watch then lists the queue again. If the
  // value now differs at the same revision, the earlier value was wrong. So the same holder is reported again.
  return previous.modified === head.modified && previous.value !== head.value;
}

/**
 * A key that was only modified keeps its place. A key that was deleted and created again moves to the end. Its delete
 * may have been compacted away, so the creation revision tells the two cases apart.
 */
function putInQueue(queue: KeyMap<Entry>, entry: Entry): void {
  if (queue.get(entry.key)?.created !== entry.created) queue.delete(entry.key);
  queue.set(entry.key, entry);
}

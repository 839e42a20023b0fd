// `Clerk.observe`: follows who holds a lock or leads an election, by listing and watching the lock's wait queue.

import { abortingOnReturn, KeyMap } from "../../../runtime/index.js";
import type { Changes, Entry } from "../../entry.js";
import { isInQueue } from "../../commands.js";
import { listAndWatch } from "../watches/follow.js";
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
  let seen: Holder | undefined;
  let seenModified: number | undefined;
  for await (const { changes } of items) {
    for (const change of changes) {
      if (change.type === "delete") {
        queue.delete(change.key);
      } else if (isInQueue(prefix, change.key)) {
        putInQueue(queue, change.entry);
      }
    }

    // An empty queue counts as a holder with token 0, which no key has. It is only compared, and is yielded as null.
    const [head = null] = queue.values();
    const holder = { token: head?.created ?? 0, value: String(head?.value) };

    // A bug or damaged data can make a replica diverge from the others, and the watch then lists the queue again. If
    // the value now differs at the same revision, the earlier value was wrong. So the holder is reported again.
    const isCorrected = seenModified === head?.modified && seen?.value !== holder.value;
    const isNew = seen?.token !== holder.token;
    seen = holder;
    seenModified = head?.modified;
    if (isNew || isCorrected) yield head === null ? null : { ...holder };
  }
}

/**
 * A key that was only modified keeps its place. A key that was deleted and created again moves to the end. Its delete
 * may have been compacted away, so the creation revision tells the two cases apart.
 */
function putInQueue(queue: KeyMap<Entry>, entry: Entry): void {
  if (queue.get(entry.key)?.created !== entry.created) queue.delete(entry.key);
  queue.set(entry.key, entry);
}

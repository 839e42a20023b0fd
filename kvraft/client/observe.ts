import { KeyMap, KvraftError } from "../../runtime/index.js";
import { ClosedError } from "../../service/internal.js";
import type { Entry } from "../entry.js";
import { isInQueue } from "../commands.js";
import type { LockStore } from "./lock.js";

/** The leader of an election, or the holder of a lock. */
export interface Holder {
  /** The fencing token of the holder's lock. */
  readonly token: number;
  /** The value that the holder passed to `elect`, such as its address or name. */
  readonly value: string;
}

/** Follows the head of a wait queue until the clerk closes. If the clerk `wasClosed` before the call, it throws instead. */
export async function* observe(
  store: Pick<LockStore, "entries" | "watch">,
  prefix: string,
  options: { readonly signal?: AbortSignal },
  wasClosed: boolean,
): AsyncGenerator<Holder | null> {
  try {
    yield* heads(store, prefix, options);
  } catch (error) {
    if (wasClosed || !(error instanceof ClosedError)) throw error;
  }
}

/**
 * Yields the head of a wait queue, first the current one and then each new one, or null if the queue is empty. No holder is
 * skipped unless the watch falls behind compaction, in which case it continues with the current head.
 */
async function* heads(
  store: Pick<LockStore, "entries" | "watch">,
  prefix: string,
  options: { readonly signal?: AbortSignal },
): AsyncGenerator<Holder | null> {
  let seen: number | undefined;
  const isNew = (holder: Holder | null): boolean => seen !== (seen = holder?.token ?? 0);
  for (;;) {
    const { entries, revision } = await store.entries(prefix, options);
    // The map keeps the order of the queue, because a new key has the highest creation revision.
    const queue = new KeyMap<Entry>();
    const queued = entries.filter(({ key }) => isInQueue(prefix, key));
    for (const entry of queued.sort((a, b) => a.created - b.created)) queue.set(entry.key, entry);
    const first = firstOf(queue);
    if (isNew(first)) yield first;
    try {
      for await (const { changes } of store.watch(prefix, { from: revision + 1, ...options })) {
        for (const change of changes) {
          if (change.type === "delete") queue.delete(change.key);
          else if (isInQueue(prefix, change.entry.key)) update(queue, change.entry);
        }
        const next = firstOf(queue);
        if (isNew(next)) yield next;
      }
    } catch (error) {
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

function update(queue: KeyMap<Entry>, entry: Entry): void {
  if (queue.get(entry.key)?.created !== entry.created) queue.delete(entry.key);
  queue.set(entry.key, entry);
}

function firstOf(queue: KeyMap<Entry>): Holder | null {
  const [first = null] = queue.values();
  return first && { token: first.created, value: String(first.value) };
}

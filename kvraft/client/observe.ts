import { KvraftError } from "../../runtime/index.js";
import type { Entry } from "../entry.js";
import { isInQueue } from "../commands.js";
import type { LockStore } from "./lock.js";

/** The process that leads, or holds a lock. */
export interface Holder {
  /** That of its lock. */
  readonly token: number;
  /** The text that it gave to `elect`: an address, a name. */
  readonly value: string;
}

/**
 * Tells who is first in a line: now, and after each change; null where nobody is there. It misses nobody, unless so much happens
 * that the store forgets it: then it continues with the one that is first now.
 */
export async function* observe(
  store: Pick<LockStore, "entries" | "watch">,
  prefix: string,
  limits: { readonly signal?: AbortSignal },
): AsyncGenerator<Holder | null> {
  let seen: number | undefined;
  const isNew = (holder: Holder | null): boolean => seen !== (seen = holder?.token ?? 0);
  for (;;) {
    const { entries, revision } = await store.entries(prefix, limits);
    // The map keeps the order of the queue, because a new key has the highest creation revision.
    const line = new Map<string, Entry>();
    const queued = entries.filter(({ key }) => isInQueue(prefix, key));
    for (const entry of queued.sort((a, b) => a.created - b.created)) line.set(entry.key, entry);
    const first = firstOf(line);
    if (isNew(first)) yield first;
    try {
      for await (const { changes } of store.watch(prefix, { from: revision + 1, ...limits })) {
        for (const change of changes) {
          if (change.type === "delete") line.delete(change.key);
          else if (isInQueue(prefix, change.entry.key)) update(line, change.entry);
        }
        const next = firstOf(line);
        if (isNew(next)) yield next;
      }
    } catch (error) {
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

function update(line: Map<string, Entry>, entry: Entry): void {
  if (line.get(entry.key)?.created !== entry.created) line.delete(entry.key);
  line.set(entry.key, entry);
}

function firstOf(line: ReadonlyMap<string, Entry>): Holder | null {
  const [first = null] = line.values();
  return first && { token: first.created, value: String(first.value) };
}

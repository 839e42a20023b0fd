// A list, and then a watch from the next revision, as in a Kubernetes informer. If the watch falls behind compaction,
// it lists again. `Clerk.follow` (follow.ts) and `Clerk.observe` (locks/observe.ts) are built on this.

import { crc32, KeyMap, KvraftError, type CallOptions } from "../../../runtime/index.js";
import { ClosedError } from "../../../service/internal.js";
import type { Value } from "../../commands.js";
import type { Change, Changes, Entry } from "../../entry.js";
import type { WatchIterator, WatchOptions } from "./watch.js";

/** An item of `listAndWatch`. `hasMore` is true if the next item has already arrived. */
export type Received = Changes & { readonly hasMore: boolean };

/**
 * What `listAndWatch` remembers of each key that it has yielded, to tell after a new list whether the key has changed.
 */
interface KeyState {
  readonly modified: number;
  readonly fingerprint: string | number;
}

/** The operations of the store that `listAndWatch` needs. */
export interface Source {
  /** Returns all keys with this prefix, and the revision at which they were read. */
  entries(
    prefix: string,
    options: CallOptions,
  ): Promise<{ readonly entries: readonly Entry[]; readonly revision: number }>;
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes>;
}

/**
 * Yields the keys with a prefix as puts, and then their changes, until the clerk closes. Revisions that have been
 * compacted become one item with their net effect. The puts of such an item are in the order in which their keys were
 * created. `wasClosed` says whether the clerk was already closed when the program made its call.
 */
export async function* listAndWatch(
  store: Source,
  prefix: string,
  options: { readonly signal: AbortSignal },
  wasClosed: boolean,
): AsyncGenerator<Received> {
  const known = new KeyMap<KeyState>();
  const remember = (item: Changes, watch: WatchIterator): Received => {
    for (const change of item.changes) {
      if (change.type === "put") {
        known.set(change.key, { modified: change.entry.modified, fingerprint: fingerprintOf(change.entry.value) });
      } else {
        known.delete(change.key);
      }
    }
    return { ...item, hasMore: watch.hasUnread?.() === true };
  };

  for (;;) {
    try {
      const { entries, revision } = await store.entries(prefix, options);
      // Begin the watch before the caller gets the list, because the caller may take long. If the list's replica turns
      // out to have wrong data meanwhile, it can warn only those clients that have a watch open. It ends their watches
      // as compacted, and this function then lists again.
      const watch = store.watch(prefix, { from: revision + 1, ...options })[Symbol.asyncIterator]();
      try {
        yield remember({ revision, changes: differenceOf(known, entries) }, watch);
        for (let item = await watch.next(); item.done !== true; item = await watch.next()) {
          yield remember(item.value, watch);
        }
      } finally {
        await watch.return?.();
      }
    } catch (error) {
      // Closing the clerk ends the loop quietly. But a call on a clerk that was already closed is a mistake, and
      // throws.
      if (error instanceof ClosedError && !wasClosed) return;
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

/** Returns the changes that lead to `entries` from the keys in `known`. */
function differenceOf(known: KeyMap<KeyState>, entries: readonly Entry[]): Change[] {
  const present = new KeyMap<true>();
  for (const { key } of entries) present.set(key, true);
  const deleted = [...known.keys()].filter((key) => !present.has(key));
  const changed = entries.filter((entry) => !isSame(known.get(entry.key), entry)).sort((a, b) => a.created - b.created);
  return [
    ...deleted.map((key): Change => ({ type: "delete", key })),
    ...changed.map((entry): Change => ({ type: "put", key: entry.key, entry })),
  ];
}

/** Compares the values too, because a diverged replica may have served another value at the same revision. */
function isSame(known: KeyState | undefined, { modified, value }: Entry): boolean {
  return known?.modified === modified && known.fingerprint === fingerprintOf(value);
}

/** Bytes are remembered by their checksum, because the caller may change them. */
function fingerprintOf(value: Value): string | number {
  return typeof value === "string" ? value : crc32(value);
}

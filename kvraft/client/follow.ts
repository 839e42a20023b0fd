// `Clerk.follow`: a list, and then a watch from the next revision. If the watch falls behind compaction, it lists again.

import { KeyMap, KvraftError } from "../../runtime/index.js";
import { ClosedError } from "../../service/internal.js";
import type { Value } from "../commands.js";
import type { Change, Changes, Entry } from "../entry.js";
import type { LockStore } from "./lock.js";

/** The keys with a prefix at one revision, and how they differ from the previous item. The first item has a put for each key. */
export interface Followed extends Changes {
  /** The values by key. Each item has the same map, which changes only when the loop asks for the next item. */
  readonly values: ReadonlyMap<string, Value>;
}

type Known = Pick<Entry, "modified" | "value">;
type Source = Pick<LockStore, "entries" | "watch">;

interface FollowOptions {
  readonly signal?: AbortSignal;
}

/** Keeps a local copy of the keys with a prefix. If the clerk `wasClosed` before the call, it throws. */
export async function* follow(
  store: Source,
  prefix: string,
  options: FollowOptions,
  wasClosed: boolean,
): AsyncGenerator<Followed> {
  const values = new Map<string, Value>();
  for await (const { revision, changes } of listAndWatch(store, prefix, options, wasClosed)) {
    for (const change of changes) {
      if (change.type === "put") values.set(change.key, change.entry.value);
      else values.delete(change.key);
    }
    yield { revision, changes, values };
  }
}

/**
 * Yields the keys with a prefix as puts, and then their changes, until the clerk closes. Revisions that have been compacted become
 * one item with their net effect. The puts of such an item are in the order in which their keys were created.
 */
export async function* listAndWatch(
  store: Source,
  prefix: string,
  options: FollowOptions,
  wasClosed: boolean,
): AsyncGenerator<Changes> {
  const known = new KeyMap<Known>();
  const remember = (item: Changes): Changes => {
    for (const change of item.changes) {
      if (change.type === "put") known.set(change.key, { modified: change.entry.modified, value: change.entry.value });
      else known.delete(change.key);
    }
    return item;
  };
  for (;;) {
    try {
      const { entries, revision } = await store.entries(prefix, options);
      // The watch begins before the caller gets the list, so that a recall reaches it however long the caller takes.
      const watch = store.watch(prefix, { from: revision + 1, ...options })[Symbol.asyncIterator]();
      try {
        yield remember({ revision, changes: differenceOf(known, entries) });
        for (let item = await watch.next(); item.done !== true; item = await watch.next()) yield remember(item.value);
      } finally {
        await watch.return?.();
      }
    } catch (error) {
      if (error instanceof ClosedError && !wasClosed) return;
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

/** Returns the changes that lead to `entries` from the keys in `known`. */
function differenceOf(known: KeyMap<Known>, entries: readonly Entry[]): Change[] {
  const present = new KeyMap<true>();
  for (const { key } of entries) present.set(key, true);
  const deleted = [...known.keys()].filter((key) => !present.has(key));
  const changed = entries.filter((entry) => !isSame(known.get(entry.key), entry)).sort((a, b) => a.created - b.created);
  return [
    ...deleted.map((key): Change => ({ type: "delete", key })),
    ...changed.map((entry): Change => ({ type: "put", key: entry.key, entry })),
  ];
}

/** The revision alone will not do, because a diverged replica may have served another value under it. */
function isSame(known: Known | undefined, { modified, value }: Entry): boolean {
  if (known?.modified !== modified) return false;
  if (typeof value === "string" || typeof known.value === "string") return value === known.value;
  return Buffer.compare(value, known.value) === 0;
}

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
  const modified = new KeyMap<number>();
  const remember = (item: Changes): Changes => {
    for (const change of item.changes) {
      if (change.type === "put") modified.set(change.key, change.entry.modified);
      else modified.delete(change.key);
    }
    return item;
  };
  for (;;) {
    try {
      const { entries, revision } = await store.entries(prefix, options);
      yield remember({ revision, changes: differenceOf(modified, entries) });
      for await (const item of store.watch(prefix, { from: revision + 1, ...options })) yield remember(item);
    } catch (error) {
      if (error instanceof ClosedError && !wasClosed) return;
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

/** Returns the changes that lead to `entries` from the keys in `known`, which holds the revision that modified each. */
function differenceOf(known: KeyMap<number>, entries: readonly Entry[]): Change[] {
  const present = new KeyMap<true>();
  for (const { key } of entries) present.set(key, true);
  const deleted = [...known.keys()].filter((key) => !present.has(key));
  const changed = entries
    .filter(({ key, modified }) => known.get(key) !== modified)
    .sort((a, b) => a.created - b.created);
  return [
    ...deleted.map((key): Change => ({ type: "delete", key })),
    ...changed.map((entry): Change => ({ type: "put", key: entry.key, entry })),
  ];
}

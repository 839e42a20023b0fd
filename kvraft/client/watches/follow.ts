// `Clerk.follow`: a list, and then a watch from the next revision. If the watch falls behind compaction, it lists
// again. "The loop" in this file is the program's `for await` loop over the result.

import {
  abortingOnReturn,
  crc32,
  Internal,
  KeyMap,
  KvraftError,
  type CallOptions,
  type Runtime,
} from "../../../runtime/index.js";
import { ClosedError } from "../../../service/internal.js";
import type { Value } from "../../commands.js";
import type { Change, Changes, Entry } from "../../entry.js";
import type { KvCallOptions } from "../call-options.js";
import { ownOf } from "../values.js";
import { warnOnce } from "../warn-once.js";
import type { WatchIterator, WatchOptions } from "./watch.js";

/**
 * The keys with a prefix at one revision, and how they differ from the previous item. The first item has a put for each
 * key.
 */
export interface Followed extends Changes {
  /** The values by key. Each item has the same map, which changes only when the loop asks for the next item. */
  readonly values: ReadonlyMap<string, Value>;
}

/** An item of `listAndWatch`. `hasMore` is true if the next item has already arrived. */
type Received = Changes & { readonly hasMore: boolean };

/**
 * What `listAndWatch` remembers of each key that it has yielded, to tell after a new list whether the key has changed.
 */
interface KeyState {
  readonly modified: number;
  readonly fingerprint: string | number;
}

/** The operations of the store that `follow` needs. */
interface Source {
  /** Returns all keys with this prefix, and the revision at which they were read. */
  entries(
    prefix: string,
    options: CallOptions,
  ): Promise<{ readonly entries: readonly Entry[]; readonly revision: number }>;
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes>;
}

/** The methods of a Clerk with which `exact` follows one key. */
interface KeyReader extends Pick<Source, "watch"> {
  entry(key: string, options: KvCallOptions): Promise<Entry | null>;
}

/** Options of `Clerk.follow`. */
export interface FollowOptions {
  /**
   * Merges the revisions that arrive while the loop is busy into one item, with the last change of each key. A slow
   * loop then always gets the present values. Default: one item for each revision.
   */
  readonly coalesce?: boolean | undefined;
  /**
   * If `true`, follows only the key that equals the prefix: "users/1", but not "users/10". As in a watch, the traffic
   * of changes and the required rights are those of the whole prefix. Any other value counts as
   * `false`.
   */
  // oxlint-disable-next-line typescript/no-explicit-any -- a program's subtype may declare `exact` with any type
  readonly exact?: any;
  /**
   * An AbortSignal that ends the loop with an AbortError, or `undefined`.
   */
  // With `| undefined`, these options could not be passed on to other calls under `exactOptionalPropertyTypes`.
  // eslint-disable-next-line typescript/no-explicit-any -- only `any` allows both that and `signal: undefined`
  readonly signal?: any;
}

/** Keeps a local copy of the keys with a prefix. If the clerk `wasClosed` before the call, it throws. */
export function follow(
  store: Source,
  prefix: string,
  options: FollowOptions,
  wasClosed: boolean,
): AsyncIterable<Followed> {
  return abortingOnReturn("follow", options.signal, (signal) => {
    const items = listAndWatch(store, prefix, { signal }, wasClosed);
    return options.coalesce === true ? coalesced(items, signal) : oneByOne(items);
  });
}

/**
 * Reads the option `exact`, and warns if it is no boolean. A function causes no warning, because the options may be an
 * instance of a program's class that has an unrelated method `exact()`.
 */
export function isExact(runtime: Runtime, exact: unknown): boolean {
  const type = typeof (exact ?? false);
  if (type !== "boolean" && type !== "function") {
    warnOnce(runtime, "the exact of follow", `follow ignores an exact of the type ${type}; pass true or false`);
  }
  return exact === true;
}

/** Returns a source that takes each prefix for one whole key. In a sharded store, that key need not name a folder. */
export function exactSource(clerk: KeyReader): Source {
  return {
    entries: async (key, options) => {
      let revision = 0;
      const entry = await clerk.entry(key, { ...options, onRevision: (read) => (revision = read) });
      if (entry === null) return { entries: [], revision };

      // Leave out the entry's TTL. The entries that the watch delivers have none, and all items should look alike.
      const { value, version, created, modified } = entry;
      return { entries: [{ key, value, version, created, modified }], revision };
    },
    watch: (key, options) => clerk.watch(key, { ...options, exact: true }),
  };
}

/** Updates `values`, and returns the item for the loop. */
function applyChanges(values: Map<string, Value>, { revision, changes }: Changes): Followed {
  for (const change of changes) {
    if (change.type === "put") {
      // `ownOf` copies bytes, so that the map's value stays intact if the loop modifies the change's value.
      values.set(change.key, ownOf(change.entry.value));
    } else {
      values.delete(change.key);
    }
  }
  return { revision, changes, values };
}

async function* oneByOne(items: AsyncIterable<Changes>): AsyncGenerator<Followed> {
  const values = new Map<string, Value>();
  for await (const item of items) yield applyChanges(values, item);
}

/**
 * Reads `items` in the background until the signal aborts, and yields the net effect of those that it has read. While
 * the loop stalls, it holds at most one change for each key that exists, or that the loop has seen.
 */
async function* coalesced(items: AsyncIterable<Received>, signal: AbortSignal): AsyncGenerator<Followed> {
  const values = new Map<string, Value>();
  let merged = new KeyMap<Change>();
  /**
   * The revision that `merged` leads to, if it is ready to be yielded. It is undefined before the first item, and while
   * more items have arrived that are not merged yet.
   */
  let readyRevision: number | undefined;
  let wake = (): void => {};
  let isOver = false;

  const read = async (): Promise<void> => {
    for await (const { revision, changes, hasMore } of items) {
      for (const change of changes) {
        // A key's last change replaces its earlier ones. The delete of a key that the loop has never seen is dropped.
        merged.delete(change.key);
        if (change.type === "put" || values.has(change.key)) merged.set(change.key, change);
      }
      readyRevision = hasMore ? undefined : revision;
      wake();
    }
  };
  const reading = read().finally(() => {
    isOver = true;
    wake();
  });
  // Prevent an unhandled rejection. The program gets the error from `await reading` below, if it asks for another item.
  reading.catch(() => {});

  // The first item is yielded even if it has no keys.
  let isFirst = true;
  while (!signal.aborted) {
    if (readyRevision !== undefined && (isFirst || merged.size > 0)) {
      const changes = [...merged.values()];
      merged = new KeyMap();
      isFirst = false;
      yield applyChanges(values, { revision: readyRevision, changes });
    } else if (isOver) {
      break;
    } else {
      await new Promise<void>((resolve) => (wake = resolve));
    }
  }
  await reading;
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
    return { ...item, hasMore: watch[Internal.hasUnread]?.() === true };
  };

  for (;;) {
    try {
      const { entries, revision } = await store.entries(prefix, options);
      // Begin the watch before the caller gets the list, because the caller may take long. If the replica that served
      // the list turns out to have wrong data, it ends its open watches as compacted, and this function then lists
      // again.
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

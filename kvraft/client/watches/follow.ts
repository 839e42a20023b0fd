// `Clerk.follow`: keeps a local copy of the keys with a prefix, from a list and a watch (list-and-watch.ts). "The loop"
// in this file is the program's `for await` loop over the result.

import { abortingOnReturn, KeyMap } from "../../../runtime/index.js";
import type { Value } from "../../commands.js";
import type { Change, Changes, Entry } from "../../entry.js";
import type { KvCallOptions } from "../call-options.js";
import { copyIfBytes } from "../values.js";
import { listAndWatch, type Received, type Source } from "./list-and-watch.js";

/**
 * The keys with a prefix at one revision, and how they differ from the previous item. The first item has a put for each
 * key.
 */
export interface Followed extends Changes {
  /** The values by key. Each item has the same map, which changes only when the loop asks for the next item. */
  readonly values: ReadonlyMap<string, Value>;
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
   * of changes and the required rights are those of the whole prefix.
   */
  readonly exact?: boolean | undefined;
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

/** Updates `values`, and returns the item for the loop. */
function applyChanges(values: Map<string, Value>, { revision, changes }: Changes): Followed {
  for (const change of changes) {
    if (change.type === "put") {
      // `copyIfBytes` copies bytes, so that the map's value stays intact if the loop modifies the change's value.
      values.set(change.key, copyIfBytes(change.entry.value));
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
 * The net effect of the items that the loop has not taken yet. It holds at most one change for each key that exists, or
 * that the loop has seen.
 */
class MergedChanges {
  /** The keys as the loop has last seen them. */
  readonly #values = new Map<string, Value>();
  #changes = new KeyMap<Change>();
  /**
   * The revision that the changes lead to. It is undefined before the first item, and while more are about to be added.
   */
  #revision: number | undefined;
  #isFirst = true;

  add({ revision, changes, hasMore }: Received): void {
    for (const change of changes) {
      // A key's last change replaces its earlier ones. The delete of a key that the loop has never seen is dropped.
      this.#changes.delete(change.key);
      if (change.type === "put" || this.#values.has(change.key)) this.#changes.set(change.key, change);
    }
    this.#revision = hasMore ? undefined : revision;
  }

  /** Returns the loop's next item, or undefined if there is none yet. Only the first item may be without changes. */
  take(): Followed | undefined {
    if (this.#revision === undefined) return undefined;
    if (this.#changes.size === 0 && !this.#isFirst) return undefined;

    const changes = [...this.#changes.values()];
    this.#changes = new KeyMap();
    this.#isFirst = false;
    return applyChanges(this.#values, { revision: this.#revision, changes });
  }
}

/** Reads `items` in the background until the signal aborts, and yields the net effect of those that it has read. */
async function* coalesced(items: AsyncIterable<Received>, signal: AbortSignal): AsyncGenerator<Followed> {
  const merged = new MergedChanges();
  // The background reader calls `wake` after each item, and once more when it has ended.
  let wake = (): void => {};
  let hasReaderEnded = false;

  const read = async (): Promise<void> => {
    for await (const item of items) {
      merged.add(item);
      wake();
    }
  };
  const reading = read().finally(() => {
    hasReaderEnded = true;
    wake();
  });
  // Prevent an unhandled rejection. The program gets the error from `await reading` below, if it asks for another item.
  reading.catch(() => {});

  while (!signal.aborted) {
    const item = merged.take();
    if (item !== undefined) {
      yield item;
    } else if (hasReaderEnded) {
      break;
    } else {
      await new Promise<void>((resolve) => (wake = resolve));
    }
  }
  await reading;
}

// ---- following one key ----------------------------------------------------------------------------------------------
//
// For the option `exact`, the Clerk (clerk.ts) calls `follow` with a source that knows only a single key.

/** The methods of a Clerk with which `exact` follows one key. */
interface KeyReader extends Pick<Source, "watch"> {
  entry(key: string, options: KvCallOptions): Promise<Entry | null>;
}

/**
 * Returns a source that takes each prefix for one whole key. This works for any key in a sharded store too, whereas a
 * real prefix must not span shards.
 */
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

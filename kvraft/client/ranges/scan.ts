// `Clerk.scan`. A sharded store assigns keys to shards by their folder (the text before the first "/"). A scan of
// several folders is a k-way merge of one scan per shard, each at its own revision.

import { abortingOnReturn, errorBeforeStart, visibleJson, type CallOptions } from "../../../runtime/index.js";
import type { ServiceCallOptions } from "../../../service/internal.js";
import type { TimedKeyValue } from "../../commands.js";
import { entryOf, type Entry } from "../../entry.js";
import { CrossFolderError, show, type CompactedError } from "../../errors.js";
import { toByteString } from "../../keys.js";
import type { ListOptions } from "../call-options.js";
import { requestOptionsOf, type StoreClient } from "../calls.js";
import { isCompaction, PageReader, rangeOf, SCAN } from "./ranges.js";

/** An error quotes a key in full up to this length, so that the caller can paste it. */
const MAX_QUOTED_LENGTH = 1024;

/** Each loop over the result reads the range anew. `timeoutMs` limits each page. */
export function scan(client: StoreClient, prefix: string, options: ListOptions): AsyncIterable<Entry> {
  // Validate the options now, so that a mistake throws here and not only when the loop begins.
  rangeOf(prefix, options);

  const limits = options.timeoutMs === undefined ? {} : { timeoutMs: options.timeoutMs };
  const entries = (signal: AbortSignal): AsyncIterable<Entry> =>
    entriesOf(client, pagesOf(client, prefix, options, { ...limits, signal }), options);
  return { [Symbol.asyncIterator]: () => abortingOnReturn("scan", options.signal, entries) };
}

/**
 * Moves the time that a key has left by `shiftMs`, but not below 0. A page can wait for a slow loop or for the other
 * shards. So its rows hold a time on the client's clock meanwhile, which becomes the time left as each is yielded.
 */
function shifted(row: TimedKeyValue, shiftMs: number): TimedKeyValue {
  const [key, value, version, created, modified, timeMs, ...terms] = row;
  if (timeMs === undefined) return row;
  return [key, value, version, created, modified, Math.max(0, timeMs + shiftMs), ...terms];
}

const nowOf = (client: StoreClient): number => Math.floor(client.clock.now());

/** Returns the rows of a page with the time of their expiry in place of the time left. */
function withExpiry(rows: readonly TimedKeyValue[], receivedAtMs: number): readonly TimedKeyValue[] {
  return rows.map((row) => shifted(row, receivedAtMs));
}

async function* entriesOf(
  client: StoreClient,
  pages: AsyncIterable<readonly TimedKeyValue[]>,
  options: ListOptions,
): AsyncGenerator<Entry> {
  let lastKey: string | undefined;
  let count = 0;
  try {
    for await (const rows of pages) {
      for (const row of rows) {
        // An abort takes effect within a page too. For an aborted signal, `errorBeforeStart` always returns the error
        // to throw.
        if (options.signal?.aborted === true) throw errorBeforeStart("scan", options) as Error;

        [lastKey] = row;
        count++;
        yield entryOf(options.withTtl === true ? shifted(row, -nowOf(client)) : row);
      }
    }
  } catch (error) {
    if (isCompaction(error)) replaceAdvice(error, howToContinue(options, lastKey, count));
    throw error;
  }
}

/** Says how to get the keys that a scan has not yielded. Starting over would give its loop the first keys twice. */
function howToContinue({ at, limit }: ListOptions, lastKey: string | undefined, count: number): string {
  if (lastKey === undefined) {
    return `no key has been yielded. To read the latest revision, scan again${at === undefined ? "" : " without at"}`;
  }

  // Both functions quote the key, but `show` also shortens it, so that it cannot be pasted.
  const fitsInFull = lastKey.length <= MAX_QUOTED_LENGTH;
  const shown = fitsInFull ? visibleJson(lastKey) : show(lastKey);
  const changes = [`after: ${fitsInFull ? shown : "<that whole key>"}`];
  if (limit && limit !== Infinity) changes.push(`limit: ${limit - count}`);
  return (
    `the last key yielded was ${shown}. To go on at the latest revision, keep the other options, and ` +
    `scan again with { ${changes.join(", ")} }${at === undefined ? "" : " and without at"}`
  );
}

/**
 * Every `CompactedError` (errors.ts) advises to "list the keys again". A scan needs other advice, which depends on the
 * keys yielded so far, and the `PageReader` that throws does not know those. So the words are replaced afterwards. The
 * stack changes too, because it repeats the message, and is what Node prints for an uncaught error.
 */
function replaceAdvice(error: CompactedError, advice: string): void {
  const { message, stack = "" } = error;
  error.message = message.replace("list the keys again", () => advice);
  error.stack = stack.replace(message, () => error.message);
}

async function* pagesOf(
  client: StoreClient,
  prefix: string,
  options: ListOptions,
  limits: CallOptions,
): AsyncGenerator<readonly TimedKeyValue[]> {
  const reader = new PageReader(client, SCAN, rangeOf(prefix, options), options.at);
  try {
    for (let isFirst = true; !reader.isDone; isFirst = false) {
      const rows = await reader.next(requestOptionsOf("scan", limits));
      const receivedAtMs = nowOf(client);
      if (isFirst) {
        await reader.countAhead(requestOptionsOf("scan", limits));
        options.onRevision?.(reader.revision);
      }
      yield withExpiry(rows, receivedAtMs);
    }
  } catch (error) {
    if (!(error instanceof CrossFolderError)) throw error;
    if (options.at !== undefined || options.onRevision !== undefined) {
      throw new CrossFolderError(
        "scan: folders have no common revision; scan one folder, or leave out at and onRevision",
      );
    }
    yield* merge(client, prefix, options, limits);
  }
}

/** The position of a scan in one shard. */
class Cursor {
  /** The current key in the form that sorts as the store does. */
  key = "";
  #rows: readonly TimedKeyValue[] = [];
  #index = -1;
  readonly #client: StoreClient;
  readonly #reader: PageReader;
  readonly #call: ServiceCallOptions;

  constructor(client: StoreClient, reader: PageReader, shard: number, limits: CallOptions) {
    this.#client = client;
    this.#reader = reader;
    this.#call = requestOptionsOf("scan", limits, /* key */ undefined, /* span */ undefined, shard);
  }

  get row(): TimedKeyValue {
    return this.#rows[this.#index] as TimedKeyValue;
  }

  /** False before the first page, and at the end of the shard. */
  get hasRow(): boolean {
    return this.#index >= 0 && this.#index < this.#rows.length;
  }

  /** Moves to the next row of the page. Returns false if there is none. */
  advance(): boolean {
    this.#index++;
    if (this.#index >= this.#rows.length) return false;
    this.key = toByteString(this.row[0]);
    return true;
  }

  /** Moves to the first row of the next page. Returns false at the end of the shard. */
  async turnPage(): Promise<boolean> {
    while (!this.#reader.isDone) {
      const rows = await this.#reader.next(this.#call);
      this.#rows = withExpiry(rows, nowOf(this.#client));
      this.#index = -1;
      if (this.advance()) return true;
    }
    return false;
  }
}

async function* merge(
  client: StoreClient,
  prefix: string,
  options: ListOptions,
  limits: CallOptions,
): AsyncGenerator<readonly TimedKeyValue[]> {
  const knownShardCount = (): number => client.router?.shardCount ?? 1;
  const all: Cursor[] = [];

  // Open a cursor in each shard, and read its first page. A client that has not read the shard map yet knows only shard
  // 0, and learns the number of shards with that shard's first page. A second round then opens the others.
  while (all.length < knownShardCount()) {
    const opened: Cursor[] = [];
    for (let shard = all.length; shard < knownShardCount(); shard++) {
      const reader = new PageReader(client, SCAN, rangeOf(prefix, options), undefined);
      opened.push(new Cursor(client, reader, shard, limits));
    }
    all.push(...opened);
    await Promise.all(opened.map((cursor) => cursor.turnPage()));
  }

  // The cursors are kept in the opposite order of the scan, so that `pop` returns the one whose key comes next.
  const precedes = (a: Cursor, b: Cursor): boolean => (options.reverse === true ? a.key > b.key : a.key < b.key);
  const laterFirst = (a: Cursor, b: Cursor): number => (precedes(a, b) ? 1 : -1);
  const cursors = all.filter((cursor) => cursor.hasRow).sort(laterFirst);

  let left = options.limit || Infinity;
  let rows: TimedKeyValue[] = [];
  for (let cursor = cursors.pop(); cursor !== undefined; cursor = cursors.pop()) {
    rows.push(cursor.row);
    left--;
    if (left === 0) break;

    const hasNextRow = cursor.advance();
    if (!hasNextRow) {
      // Yield the merged rows before waiting for this shard's next page.
      yield rows;
      rows = [];
      const hasNextPage = await cursor.turnPage();
      if (!hasNextPage) continue;
    }
    insertSorted(cursors, cursor, precedes);
  }
  yield rows;
}

/** Inserts a cursor behind all those whose keys come later in the scan. */
function insertSorted(cursors: Cursor[], cursor: Cursor, precedes: (a: Cursor, b: Cursor) => boolean): void {
  const lastLater = cursors.findLastIndex((other) => precedes(cursor, other));
  cursors.splice(lastLater + 1, 0, cursor);
}

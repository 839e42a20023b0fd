// Answers the Clerk's queries `entry`, `list` and `changes` from one replica, for kv-store.ts. A read at an earlier
// revision combines the present keys with the history's undo log. Lists and changes come in pages of bounded size.
//
// The results are tuples, as they go on the wire (commands.ts). A tuple of one element always means that the requested
// revision is compacted, and holds the oldest revision that is still available.

import { SLICE_WORK, utf8Length, workDone } from "../../runtime/index.js";
import { KeyValueAt, ListFlag, ListQueryAt } from "../commands.js";
import type { QueryResult, ChangesResult, Compacted, KeyValue, ListQuery, Span, TimedKeyValue } from "../commands.js";
import { fromByteString, prefixEnd } from "../keys.js";
import type { History } from "./history/history.js";
import type { ItemMap } from "./item-map.js";
import { ITEM_BYTES, rowOf, sizeOf, type Item, type Lookup, type UnknownRevision } from "./items/items.js";
import type { Granted, Leases } from "./leases/leases.js";
import type { KeyEncoder } from "./stored-commands.js";
import { decodedRevision, storedRowOf, type StoredRevision, type StoredRow } from "./items/stored-rows.js";

/** A page of a list or of changes ends at about this many bytes. */
const PAGE_BYTES = 1 << 20;
/**
 * Maximum changes per revision that a watch receives. A revision is never split and more would take too long to send,
 * so the watch gets COMPACTED instead.
 */
export const MAX_REVISION_CHANGES = 65_536;
/** The default reply limit, which fits the largest transaction and stays within the default frame size. */
export const DEFAULT_MAX_REPLY_BYTES = (16 << 20) + (512 << 10);
/** Upper bounds on the bytes that a row takes in a reply, excluding its key and value. */
const PUT_ROW_BYTES = 40;
const DELETE_ROW_BYTES = 6;

/** A read-only view of a store and its history. */
export interface StoreView {
  readonly items: ItemMap;
  readonly leases: Leases;
  readonly history: History;
  readonly clusterVersion: number;
  /** The store's latest revision. */
  readonly revision: number;
  /** The revision of the last compaction through etcd's API, or -1. */
  readonly compacted: number;
  /** The revision that readers see for a key of data format 1, which has no revisions. */
  readonly unknown: UnknownRevision;
  readonly maxReplyBytes: number;
  /** Converts the Clerk's text to a key of `items` and `history`. */
  readonly encodeKey: KeyEncoder;
}

export function pageBytesOf(maxReplyBytes: number): number {
  return Math.min(PAGE_BYTES, maxReplyBytes / 2);
}

/** Returns an upper bound of the bytes that a change takes in a reply. */
export function bytesOfRow([key, value]: StoredRow): number {
  return utf8Length(key) + (value === undefined ? DELETE_ROW_BYTES : PUT_ROW_BYTES + sizeOf(value ?? ""));
}

/** Converts a span to a half-open range [from, to). An empty `to` means unbounded. */
export function boundsOf([prefix, from, to]: Span): [from: string, to: string] {
  const start = from > prefix ? from : prefix;
  // `prefixEnd` is empty, and so unbounded too, if no key follows those with the prefix.
  const end = prefixEnd(prefix);
  if (to === "") return [start, end];
  if (end === "") return [start, to];
  return [start, to < end ? to : end];
}

/**
 * Whether the state at `revision` can no longer be read. The history can undo the changes from `oldest` on, which leads
 * back to the state at `oldest - 1`.
 */
function isCompacted({ history }: StoreView, revision: number): boolean {
  return revision < history.oldest - 1;
}

/**
 * Reads one key at revision `at`, or at the latest revision if `at` is 0 or in the future. The result names the
 * revision used.
 */
export function entryAt(view: StoreView, text: string, at: number): QueryResult {
  const key = view.encodeKey(text);
  const revision = Math.min(at || view.revision, view.revision);
  if (isCompacted(view, revision)) return [view.history.oldest];

  const item = itemAt(view, key, view.items.get(key), revision);
  const row = item && rowOf(item, view.unknown);
  const lease = item === null || item.lease === 0 ? undefined : view.leases.get(item.lease);
  if (lease === undefined) return [revision, row];

  // A key with a lease also reports the time that it has left, if the server knows it, and the lease's TTL and id.
  const remainingMs = view.leases.listener?.timeLeft?.(lease);
  if (remainingMs === undefined) return [revision, row, ...termsOf(lease)];
  const timedRow: TimedKeyValue = [...(row as KeyValue), remainingMs];
  return [revision, timedRow, ...termsOf(lease)];
}

/**
 * Returns a lease's TTL and id for a reply. The id is left out if the lease is dedicated to one key, or if an etcd
 * client has chosen one that the Clerk cannot name.
 */
function termsOf({ id, isDedicated, ttlMs }: Granted): [ttlMs: number, lease?: number] {
  return isDedicated || typeof id !== "number" || id < 0 ? [ttlMs] : [ttlMs, id];
}

/**
 * Adds the time that a key has left now. At an earlier revision its lease may have ended since. The key must not look
 * permanent then, so it gets the time left of its present lease, or 0 if it has none.
 */
function withTtl({ items, leases }: StoreView, item: Item, row: KeyValue): TimedKeyValue {
  if (item.lease === 0) return row;

  let lease = leases.get(item.lease);
  if (lease === undefined) {
    const presentLeaseId = items.get(item.key)?.lease ?? 0;
    lease = leases.get(presentLeaseId);
  }
  if (lease === undefined) return [...row, 0];

  // A server that does not know the lease's deadline reports the full TTL.
  const remainingMs = leases.listener?.timeLeft?.(lease) ?? lease.ttlMs;
  return [...row, remainingMs, ...termsOf(lease)];
}

/** Returns a key as it was at `revision`, or null if it was absent. `now` is its present item. */
function itemAt(view: StoreView, key: string, now: Item | undefined, revision: number): Item | null {
  const isUnchanged = revision === view.revision || (now !== undefined && now.modified <= revision);
  return isUnchanged ? (now ?? null) : view.history.itemAt(key, revision, () => now);
}

/**
 * Prepares a query for `list`. The client asks for the next page by the last key of this one, so a page must have at
 * least one row. But a list at an earlier revision may first have to skip any number of keys that were created later.
 *
 * This skips such keys for one time slice, and returns the query for the rest of the list. It returns null if there is
 * nothing more to skip.
 */
export function skipNewerKeys(view: StoreView, query: ListQuery): ListQuery | null {
  const at = query[ListQueryAt.at];
  const isReverse = hasFlag(query, ListFlag.reverse);
  if (at === 0 || at >= view.revision || isCompacted(view, at)) return null;

  const before = workDone();
  let skipped = 0;
  for (const item of itemsAt(view, at, ...storedBounds(view, query), isReverse)) {
    // `itemsAt` yields a string for a key that did not exist yet. Anything else is the first row.
    if (typeof item !== "string") break;
    skipped++;

    // Skip more than one key, so that the remaining query makes progress.
    const isOutOfTime = skipped > 1 && workDone() - before >= SLICE_WORK;
    // The empty key is the last of a reverse list, and as a bound it would mean "unbounded".
    if (isOutOfTime && item !== "") {
      return query.with(isReverse ? ListQueryAt.to : ListQueryAt.from, fromByteString(item)) as unknown as ListQuery;
    }
  }
  return null;
}

function hasFlag(query: ListQuery, flag: number): boolean {
  return ((query[ListQueryAt.flags] ?? 0) & flag) !== 0;
}

function storedBounds({ encodeKey }: StoreView, [, prefix, from, to]: ListQuery): [from: string, to: string] {
  return boundsOf([encodeKey(prefix), encodeKey(from), encodeKey(to)]);
}

/**
 * Reads one page of the keys in a span. `maxPageBytes` makes the page smaller than usual. The result is
 * [revision, rows, hasMore], sometimes followed by the total number of keys in the span.
 */
export function list(view: StoreView, query: ListQuery, maxPageBytes = Infinity): QueryResult {
  const limit = query[ListQueryAt.limit];
  const keysOnly = query[ListQueryAt.keysOnly];
  const at = query[ListQueryAt.at];
  const hasTtl = hasFlag(query, ListFlag.withTtl);
  const revision = Math.min(at || view.revision, view.revision);
  if (isCompacted(view, revision)) return [view.history.oldest];

  const pageBytes = Math.min(maxPageBytes, pageBytesOf(view.maxReplyBytes));
  const rows: TimedKeyValue[] = [];
  let bytes = 0;
  const bounds = storedBounds(view, query);

  // This comes before the page's budget of work starts, so that it does not shorten the page.
  indexHistoryFor(view, revision);
  const maxWork = workDone() + SLICE_WORK;

  const [from, to] = bounds;
  const isReverse = hasFlag(query, ListFlag.reverse);
  // Most lists are of the present keys. They need no history, and bypassing `itemsAt` saves a tenth of their time.
  const isPresentAscending = revision === view.revision && !isReverse;
  for (const item of isPresentAscending ? view.items.from(from) : itemsAt(view, revision, from, to, isReverse)) {
    // Skipping deleted and newer keys takes time without filling the page, so a page also ends when its budget of work
    // is spent. But once it has `limit` rows, the search goes on, because the client must learn whether another key
    // exists.
    const isOutOfTime = rows.length > 0 && rows.length !== limit && workDone() >= maxWork;
    // In place of a key that did not exist at this revision, `itemsAt` yields only its name.
    if (typeof item === "string") {
      if (isOutOfTime) return [revision, rows, true];
      continue;
    }
    if (to !== "" && item.key >= to) break;

    const row = rowOf(item, view.unknown, keysOnly);
    const rowBytes = ITEM_BYTES + keyBytesOf(row, item) + (keysOnly ? 0 : item.bytes);
    // The last row may take a page beyond its usual size, but only a first row may exceed the limit of a reply.
    const wouldExceedReply = rows.length > 0 && bytes + rowBytes > view.maxReplyBytes;
    const isFull = isOutOfTime || bytes >= pageBytes || wouldExceedReply;
    if (isFull) return pageWithTotal(view, revision, rows, bounds);

    const hasReachedLimit = limit > 0 && rows.length === limit;
    if (hasReachedLimit && isCountQuery(query)) return pageWithTotal(view, revision, rows, bounds);
    if (hasReachedLimit) return [revision, rows, true];

    rows.push(hasTtl ? withTtl(view, item, row) : row);
    bytes += rowBytes;
  }
  return [revision, rows, false];
}

/**
 * Builds the history's index by key, if a read at `revision` needs it. A server has done so already, with pauses,
 * before it calls `list`.
 */
function indexHistoryFor({ history, revision: latest }: StoreView, revision: number): void {
  if (revision >= latest) return;
  // The read undoes the changes from the next revision on.
  const unindexedChanges = history.countUnindexedFrom(revision + 1);
  if (unindexedChanges > 0) history.index();
}

/** Returns the size of a row's key in UTF-8. */
function keyBytesOf(row: KeyValue, item: Item): number {
  // Only an ASCII key is the same string as text and in its stored form.
  const text = row[KeyValueAt.key];
  return text === item.key ? item.key.length : utf8Length(text);
}

/** `Clerk.countKeys` counts with a list of one key without its value. */
function isCountQuery(query: ListQuery): boolean {
  return query[ListQueryAt.keysOnly] && query[ListQueryAt.limit] === 1;
}

/**
 * Returns a page after which more keys follow. It adds the total number of keys within `bounds`, unless the page is of
 * an earlier revision.
 */
function pageWithTotal(
  view: StoreView,
  revision: number,
  rows: TimedKeyValue[],
  bounds: readonly [from: string, to: string],
): QueryResult {
  const hasTotal = revision === view.revision;
  return hasTotal ? [revision, rows, true, view.items.countIn(...bounds)] : [revision, rows, true];
}

/**
 * Yields the items of a range as they were at `revision`, by merging the present keys with those that have changed
 * since. For a key that did not exist at `revision`, it yields just the key, as a string.
 */
function* itemsAt(
  view: StoreView,
  revision: number,
  from: string,
  to: string,
  isReverse: boolean,
): Generator<Item | string> {
  const present = isReverse ? view.items.below(to) : view.items.from(from);
  const start = isReverse ? to : from;
  const changed = revision < view.revision ? view.history.keysChangedAfter(revision, start, isReverse) : undefined;
  let item = present.next().value ?? undefined;
  let changedKey = changed?.next().value as string | undefined;
  for (;;) {
    // Take the next key of either sequence. If both have the same key, both advance.
    const key = firstOf(item?.key, changedKey, isReverse);
    if (key === undefined) return;
    const isPastRange = isReverse ? key < from : to !== "" && key >= to;
    if (isPastRange) return;

    const now = item?.key === key ? item : undefined;
    yield itemAt(view, key, now, revision) ?? key;
    if (now !== undefined) item = present.next().value ?? undefined;
    if (changedKey === key) changedKey = changed?.next().value as string | undefined;
  }
}

/** Returns the key that comes first in the direction of a list. Undefined stands for a sequence that has ended. */
function firstOf(a: string | undefined, b: string | undefined, isReverse: boolean): string | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  if (isReverse) return a >= b ? a : b;
  return a <= b ? a : b;
}

/** Reads one page of the changes to keys with this prefix, from revision `from` on. A revision is never split. */
export function changesFrom(view: StoreView, prefix: string, from: number): ChangesResult | Compacted {
  const page = storedChangesFrom(view, prefix, from);
  // A result of one element means that the revision is compacted.
  if (page.length === 1) return page;
  const [next, revisions] = page;
  return [next, revisions.map((changes) => decodedRevision(changes))];
}

/** Like `changesFrom`, without decoding long text. */
export function storedChangesFrom(
  view: StoreView,
  prefix: string,
  from: number,
): readonly [next: number, changes: readonly StoredRevision[]] | Compacted {
  const { history, items, maxReplyBytes, unknown } = view;
  if (from < history.oldest) return [history.oldest];
  const pageBytes = pageBytesOf(maxReplyBytes);
  const now: Lookup = (key) => items.get(key);
  const page: StoredRevision[] = [];
  // The last element of `page`, which grows by a row for each change of its revision.
  let last: [revision: number, ...StoredRow[]] | undefined;
  let bytes = 0;
  let count = 0;
  for (const [{ key, revision }, after] of history.changesFrom(from, view.encodeKey(prefix), now)) {
    if (last === undefined || revision !== last[0]) {
      last = [revision];
      page.push(last);
    }
    const row: StoredRow = after === null ? [fromByteString(key)] : storedRowOf(after, unknown);
    last.push(row);
    bytes += bytesOfRow(row);
    count++;

    // If the page is full, it ends before the current revision, with which the next page begins.
    // Each row also counts `ITEM_BYTES`, which keeps a page of tiny changes from having too many rows.
    if (page.length > 1 && bytes + count * ITEM_BYTES > pageBytes) return [revision, page.slice(0, -1)];
    // If one revision alone is too large for a reply, report it as compacted.
    if (bytes > maxReplyBytes || count > MAX_REVISION_CHANGES) return [revision + 1];
  }
  return [view.revision + 1, page];
}

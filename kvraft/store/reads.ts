import { utf8Length } from "../../runtime/index.js";
import { QueryKind, type Query } from "../commands.js";
import type { QueryResult, ChangeRow, ChangesResult, Compacted, RevisionRow, KeyValue, Span } from "../commands.js";
import type { History, Lookup } from "./history.js";
import type { ItemMap } from "./item-map.js";
import { ITEM_BYTES, rowOf, sizeOf, type Item, type UnknownRevision } from "./items.js";
import { prefixEnd } from "./ordered-map.js";

/** A page of a list or of changes ends at about this many bytes. */
const PAGE_BYTES = 1 << 20;
/** The changes of one revision are never divided. A watch gets COMPACTED for more than this many, which take too long to send. */
export const MAX_REVISION_CHANGES = 65_536;
/** Leaves room for the largest transaction within the default frame. */
export const DEFAULT_MAX_REPLY_BYTES = (16 << 20) + (512 << 10);
/** A list skips this many deleted keys in a few milliseconds. */
const MAX_SKIPPED_KEYS = 16_384;
/** Upper bounds of what a row takes in a reply beside its key and value. */
const PUT_ROW_BYTES = 40;
const DELETE_ROW_BYTES = 6;

/** A store, and what it remembers of earlier revisions. */
export interface StoreView {
  readonly items: ItemMap;
  readonly history: History;
  /** The newest one. */
  readonly revision: number;
  readonly unknown: UnknownRevision;
  readonly maxReplyBytes: number;
}

export function pageBytesOf(maxReplyBytes: number): number {
  return Math.min(PAGE_BYTES, maxReplyBytes / 2);
}

/** Returns an upper bound of the bytes that a change takes in a reply. */
export function bytesOfRow([key, value]: ChangeRow): number {
  return utf8Length(key) + (value === undefined ? DELETE_ROW_BYTES : PUT_ROW_BYTES + sizeOf(value ?? ""));
}

/** Returns the bounds of a span: from the first on and before the second, which has no end if it is empty. */
export function boundsOf([prefix, from, to]: Span): [from: string, to: string] {
  const end = prefixEnd(prefix);
  return [from > prefix ? from : prefix, to !== "" && (end === "" || to < end) ? to : end];
}

/** Reads one key. `at`: the revision to read at; 0, or one that is still to come: the newest. The answer names it. */
export function entryAt(shown: StoreView, key: string, at: number): QueryResult {
  const revision = Math.min(at || shown.revision, shown.revision);
  if (revision < shown.history.oldest - 1) return [shown.history.oldest];
  const item = itemAt(shown, key, shown.items.get(key), revision);
  return [revision, item && rowOf(item, shown.unknown)];
}

function itemAt(shown: StoreView, key: string, now: Item | undefined, revision: number): Item | null {
  const isUnchanged = revision === shown.revision || (now !== undefined && now.modified <= revision);
  return isUnchanged ? (now ?? null) : shown.history.itemAt(key, revision, () => now);
}

/** Whether this is a list whose range holds many keys of revoked leases that are not purged yet. */
export function isSlowToList(items: ItemMap, query: Query): boolean {
  if (typeof query === "string" || query[0] !== QueryKind.list) return false;
  return items.hiddenIn(...boundsOf([query[1], query[2], query[3]])) > MAX_SKIPPED_KEYS;
}

/** Reads one page of the keys in a span. */
export function list(shown: StoreView, span: Span, limit: number, keysOnly: boolean, at: number): QueryResult {
  const revision = Math.min(at || shown.revision, shown.revision);
  if (revision < shown.history.oldest - 1) return [shown.history.oldest];
  const pageBytes = pageBytesOf(shown.maxReplyBytes);
  const rows: KeyValue[] = [];
  let bytes = 0;
  for (const item of itemsAt(shown, revision, ...boundsOf(span))) {
    const rowBytes = ITEM_BYTES + utf8Length(item.key) + (keysOnly ? 0 : item.bytes);
    const isFull = bytes >= pageBytes || (bytes > 0 && bytes + rowBytes > shown.maxReplyBytes);
    if (isFull || (limit > 0 && rows.length === limit)) return [revision, rows, true];
    const row = rowOf(item, shown.unknown);
    rows.push(keysOnly ? [row[0], null, row[2], row[3], row[4]] : row);
    bytes += rowBytes;
  }
  return [revision, rows, false];
}

/** Yields the keys of a range as they were at `revision`, by merging the present keys with those that have changed since. */
function* itemsAt(shown: StoreView, revision: number, from: string, to: string): Generator<Item> {
  const present = shown.items.from(from);
  const changed = revision < shown.revision ? shown.history.keysChangedAfter(revision, from) : undefined;
  let item = present.next().value ?? undefined;
  let other = changed?.next().value as string | undefined;
  for (;;) {
    const key = item !== undefined && (other === undefined || item.key <= other) ? item.key : other;
    if (key === undefined || (to !== "" && key >= to)) return;
    const now = item?.key === key ? item : undefined;
    const then = itemAt(shown, key, now, revision);
    if (then !== null) yield then;
    if (now !== undefined) item = present.next().value ?? undefined;
    if (other === key) other = changed?.next().value as string | undefined;
  }
}

/** Reads one page of the changes to keys with this prefix, from revision `from` on. A revision is never divided. */
export function changesFrom(shown: StoreView, prefix: string, from: number): ChangesResult | Compacted {
  const { history, items, maxReplyBytes, unknown } = shown;
  if (from < history.oldest) return [history.oldest];
  const pageBytes = pageBytesOf(maxReplyBytes);
  const now: Lookup = (key) => items.get(key);
  const page: RevisionRow[] = [];
  let last: [revision: number, ...ChangeRow[]] = [0];
  let [bytes, count] = [0, 0];
  for (const [{ key, revision }, after] of history.changesFrom(from, prefix, now)) {
    if (revision !== last[0]) page.push((last = [revision]));
    const row: ChangeRow = after === null ? [key] : rowOf(after, unknown);
    last.push(row);
    bytes += bytesOfRow(row);
    count++;
    if (page.length > 1 && bytes + count * ITEM_BYTES > pageBytes) return [revision, page.slice(0, -1)];
    if (bytes > maxReplyBytes || count > MAX_REVISION_CHANGES) return [revision + 1];
  }
  return [shown.revision + 1, page];
}

import type { Answer, ChangesResult, RevisionRow, Row, Span } from "./commands.js";
import type { History } from "./history.js";
import { costOf, ITEM_BYTES, rowOf, sizeOf, type Item, type UnknownRevision } from "./items.js";
import type { OrderedMap } from "./ordered-map.js";

/** A page of a list, or of changes, ends at about so many bytes. */
const PAGE_BYTES = 1 << 20;

/** A store, and what it remembers of earlier revisions. */
export interface Shown {
  readonly items: OrderedMap<Item>;
  readonly history: History;
  /** The newest one. */
  readonly revision: number;
  readonly unknown: UnknownRevision;
}

/** Reads one key. `at`: the revision to read at; 0, or one that is still to come: the newest. The answer names it. */
export function entryAt({ items, history, revision: newest, unknown }: Shown, key: string, at: number): Answer {
  const revision = Math.min(at || newest, newest);
  if (revision < history.oldest - 1) return [history.oldest];
  const now = items.get(key);
  // Keys that version 0.1 wrote do not say when they changed.
  const isUnchanged = now !== undefined && now.modified > 0 && now.modified <= revision;
  const item = isUnchanged ? now : history.itemAt(key, revision, now ?? null);
  return [revision, item ? rowOf(item, unknown) : null];
}

/** Reads one page of the keys in a span. */
export function list(shown: Shown, span: Span, limit: number, keysOnly: boolean, at: number): Answer {
  const revision = Math.min(at || shown.revision, shown.revision);
  if (revision < shown.history.oldest - 1) return [shown.history.oldest];
  const rows: Row[] = [];
  let bytes = 0;
  for (const item of inSpan(span, (from) => itemsAt(shown, revision, from))) {
    if ((limit > 0 && rows.length === limit) || bytes >= PAGE_BYTES) return [revision, rows, true];
    const row = rowOf(item, shown.unknown);
    rows.push(keysOnly ? [row[0], null, row[2], row[3], row[4]] : row);
    bytes += keysOnly ? ITEM_BYTES : costOf(item);
  }
  return [revision, rows, false];
}

/** The first changes, as many as one answer carries. A revision is never divided. `next`: the revision behind them all. */
export function pageOf(changes: readonly RevisionRow[], next: number): ChangesResult {
  let bytes = 0;
  for (const [place, [revision, ...rows]] of changes.entries()) {
    if (bytes >= PAGE_BYTES) return [revision, changes.slice(0, place)];
    for (const [key, value] of rows) bytes += ITEM_BYTES + key.length + sizeOf(value ?? "");
  }
  return [next, changes];
}

/** `itemsFrom`: the items from a key on, in the order of keys. */
export function* inSpan([prefix, from, to]: Span, itemsFrom: (from: string) => Iterable<Item>): Generator<Item> {
  for (const item of itemsFrom(from > prefix ? from : prefix)) {
    if (!item.key.startsWith(prefix) || (to !== "" && item.key >= to)) return;
    yield item;
  }
}

/** In the order of keys, as they were at that revision. */
function* itemsAt({ items, history, revision: newest }: Shown, revision: number, from: string): Generator<Item> {
  const then = revision < newest ? history.since(revision) : new Map<string, Item | null>();
  const gone = [...then.values()].filter((item): item is Item => item !== null && item.key >= from);
  gone.sort((a, b) => (a.key < b.key ? -1 : 1));
  let next = 0;
  for (const item of items.from(from)) {
    while (next < gone.length && (gone[next] as Item).key < item.key) yield gone[next++] as Item;
    if (!then.has(item.key)) yield item;
  }
  yield* gone.slice(next);
}

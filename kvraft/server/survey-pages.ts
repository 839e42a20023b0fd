// Answers the queries `sizes` and `leases` (kvraft/survey.ts), with which the command line shows what a store holds.
// A page is `[next cursor, rows]`, and the last page has the cursor null. Each page is bounded in bytes and in work.

import type { Caller } from "../../labrpc/internal.js";
import { charge, SLICE_WORK, workDone } from "../../runtime/index.js";
import { fromByteString, prefixEnd } from "../keys.js";
import { costOf, Surcharge, surchargeOf, type Item } from "../store/items/items.js";
import type { Granted } from "../store/leases/leases.js";
import { pageBytesOf, type StoreView } from "../store/reads.js";
import type { SharedLeaseRow, SizeRow, SurveyPage } from "../survey.js";

/**
 * Building a page takes half of the work that may run between two turns of the event loop, which leaves the other half
 * for encoding it.
 */
const PAGE_WORK = SLICE_WORK / 2;
/** An upper bound of the bytes that a row takes in a reply, without its key. */
const ROW_BYTES = 128;

export function sizesPage(view: StoreView, prefix: string, cursor: string): SurveyPage<SizeRow> {
  return keysPage(view, prefix, cursor, (item) => {
    const bytes = item.key.length + item.bytes;

    // The store's memory estimate is a basic cost for each item, plus extras for some kinds of value and for a lease.
    const valueExtra = surchargeOf(item.value, item.bytes);
    const leaseExtra = item.lease === 0 ? 0 : Surcharge.leasedKey;
    const memoryBytes = costOf(item) + valueExtra + leaseExtra;
    return [fromByteString(item.key), bytes, memoryBytes];
  });
}

/** The leader's part in a page of leases. */
export interface LeaseSurvey {
  /** Undefined for a caller in the server's own process. */
  readonly caller: Caller | undefined;
  readonly remainingMs: (lease: Granted) => number;
}

/**
 * Returns a page of the shared leases: those that are not dedicated to one key. The cursor's type selects one of two
 * walks:
 * - A string walks the keys with the prefix, and reports each lease once, when it reaches the lease's first such key.
 *   So the right to read the prefix is enough to see the lease.
 * - A number walks the lease table, for the leases without keys. Those are shown to their owner, and to a caller that
 *   may read every key, which it shows by asking for the empty prefix.
 */
export function leasesPage(
  view: StoreView,
  prefix: string,
  cursor: string | number,
  { caller, remainingMs }: LeaseSurvey,
): SurveyPage<SharedLeaseRow> {
  const { leases } = view;
  if (leases.table.sharedCount === 0) return [null, []];

  const isOwnedByCaller = ({ owner }: Granted): boolean => owner !== undefined && owner === caller?.name;
  const rowOf = (lease: Granted, keys: number, firstKey: string | null): SharedLeaseRow => {
    // An ordinary client must not learn the names of other users. Operators, nodes and this process itself may.
    const isOrdinaryClient = caller?.role === "client";
    const hidesOwner = isOrdinaryClient && !isOwnedByCaller(lease);
    const owner = hidesOwner ? undefined : lease.owner;
    return [lease.id, lease.ttlMs, Math.ceil(remainingMs(lease)), keys, firstKey, owner ?? null];
  };

  if (typeof cursor === "number") {
    const isShown = (lease: Granted): boolean => lease.keyCount === 0 && (prefix === "" || isOwnedByCaller(lease));
    return tablePage(view, cursor, (lease) => (isShown(lease) ? rowOf(lease, 0, null) : null));
  }

  const start = view.encodeKey(prefix);
  const end = prefixEnd(start);
  return keysPage(view, prefix, cursor, ({ key, lease: id }) => {
    const lease = id === 0 ? undefined : leases.get(id);
    const isShared = lease !== undefined && !lease.isDedicated;
    if (!isShared) return null;
    const firstKeyWithPrefix = lease.keyFrom(start);
    if (key !== firstKeyWithPrefix) return null;
    return rowOf(lease, lease.countIn(start, end), fromByteString(key));
  });
}

/** Walks the keys with a prefix. The cursor is the next key in its stored form. */
function keysPage<Row>(
  view: StoreView,
  prefix: string,
  cursor: string,
  rowOf: (item: Item) => Row | null,
): SurveyPage<Row> {
  const start = view.encodeKey(prefix);
  const maxWork = workDone() + PAGE_WORK;
  const rows: Row[] = [];
  let bytesLeft = pageBytesOf(view.maxReplyBytes);
  let isFirst = true;
  for (const item of view.items.from(cursor > start ? cursor : start)) {
    if (!item.key.startsWith(start)) break;
    const bytes = ROW_BYTES + item.key.length;
    if (!isFirst && (bytes > bytesLeft || workDone() >= maxWork)) return [item.key, rows];
    isFirst = false;
    charge(1);
    const row = rowOf(item);
    if (row === null) continue;
    rows.push(row);
    bytesLeft -= bytes;
  }
  return [null, rows];
}

/**
 * Walks the lease table, `leases.table.objects`, from its end. A removal moves the last lease into the gap, which a
 * forward walk would then miss. The cursor is the position at which the page ends, and at first lies beyond the table's
 * end.
 */
function tablePage<Row>(view: StoreView, cursor: number, rowOf: (lease: Granted) => Row | null): SurveyPage<Row> {
  const end = Math.min(cursor, view.leases.table.objects.length);
  const start = Math.max(0, end - Math.ceil(pageBytesOf(view.maxReplyBytes) / ROW_BYTES));
  charge(end - start);
  const rows = view.leases.table.objects.slice(start, end).map(rowOf);
  return [start === 0 ? null : start, rows.filter((row) => row !== null)];
}

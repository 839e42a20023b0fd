// Pages through the range of one `tx.list`, and builds the condition with which the commit checks what was read.
// snapshot-reads.ts sends the requests.
//
// A stored key is *hidden* if a range delete that the transaction has buffered covers it. Hidden keys are left out of
// the result, but they are still in the store, so the condition counts them.

import { KeyValueAt, ListFlag, ListResultAt, RANGE } from "../../commands.js";
import type { ListResult, RangeCondition, Span, TimedKeyValue } from "../../commands.js";
import { dependsOnOrder } from "../../keys.js";
import { hasOrderChanged, restOf, type Range } from "../ranges/ranges.js";

/** As the limit of a list, this asks for all keys. */
export const NO_LIMIT = 0;
/** No range has this many keys, so a condition with this count always fails. */
const IMPOSSIBLE_COUNT = Number.MAX_SAFE_INTEGER;

export class RangePager {
  /** The rows read so far, without the hidden ones. */
  readonly rows: TimedKeyValue[] = [];
  readonly #range: Range;
  readonly #isHidden: (key: string) => boolean;
  #hiddenCount = 0;
  /** The part of the range that the next page reads. */
  #unread: Span;
  #hasMore = true;
  #previousPage: ListResult | undefined;
  #isByteOrder = true;

  constructor(range: Range, isHidden: (key: string) => boolean) {
    this.#range = range;
    this.#isHidden = isHidden;
    this.#unread = range.span;
  }

  get needsPage(): boolean {
    const { limit } = this.#range;
    return this.#hasMore && (limit === NO_LIMIT || this.rows.length < limit);
  }

  nextPageRange(): Range {
    const { limit, keysOnly, flags } = this.#range;
    // A page asks for the missing rows, plus as many as were hidden so far. Without that growth, a list with a small
    // limit would take a request for every few hidden keys.
    const pageLimit = limit === NO_LIMIT ? NO_LIMIT : limit - this.rows.length + this.#hiddenCount;
    return { span: this.#unread, limit: pageLimit, keysOnly, flags };
  }

  /** Whether the next page cannot continue the previous one, because the cluster now sorts keys differently. */
  hasOrderChanged(page: ListResult): boolean {
    const [, from, to] = this.#unread;
    return hasOrderChanged(this.#previousPage, page, from, to);
  }

  add(page: ListResult): void {
    this.#previousPage = page;
    const pageRows = page[ListResultAt.rows];
    for (const row of pageRows) {
      if (this.#isHidden(row[KeyValueAt.key])) {
        this.#hiddenCount++;
      } else {
        this.rows.push(row);
      }
    }

    const unreadBefore = this.#unread;
    this.#hasMore = page[ListResultAt.hasMore];
    if (this.#hasMore) {
      const lastRow = pageRows.at(-1) as TimedKeyValue;
      this.#unread = restOf(unreadBefore, this.#range.flags, lastRow[KeyValueAt.key]);
    }
    if (!agreesWithByteOrder(page, unreadBefore, this.#unread)) this.#isByteOrder = false;
  }

  /** Returns the condition that the part of the range which was read is unchanged since `revision`. */
  conditionAt(revision: number): RangeCondition {
    const { span, flags } = this.#range;
    const [prefix, from, to] = this.#hasMore ? partBefore(this.#unread, span, flags) : span;
    // The commit checks the range in byte order. If it was read in another order, the transaction must run again.
    const count = this.#isByteOrder ? this.rows.length + this.#hiddenCount : IMPOSSIBLE_COUNT;
    return [prefix, RANGE, count, revision, from, to];
  }
}

/**
 * Whether a page was cut from its range as byte order would cut it. `before` and `after` are the unread part of the
 * range before and after the page. Cluster version 1 sorts keys by UTF-16, which matters only for some non-ASCII
 * bounds.
 */
function agreesWithByteOrder(page: ListResult, before: Span, after: Span): boolean {
  if (page[ListResultAt.isByteOrder] === true) return true;
  const [, fromBefore, toBefore] = before;
  const [, fromAfter, toAfter] = after;
  return ![fromBefore, toBefore, fromAfter, toAfter].some(dependsOnOrder);
}

/** Returns the part of `span` that a list has passed before it reaches `unread`. A reverse list begins at the top. */
function partBefore(unread: Span, span: Span, flags: number): Span {
  const [prefix, from, to] = span;
  const [, unreadFrom, unreadTo] = unread;
  return flags === ListFlag.reverse ? [prefix, unreadTo, to] : [prefix, from, unreadFrom];
}

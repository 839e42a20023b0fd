// Pages through the range of one `tx.list`, and builds the condition with which the commit checks what was read.
// snapshot-reads.ts sends the requests.
//
// A stored key is *hidden* if a range delete that the transaction has buffered covers it. Hidden keys are left out of
// the result, but they are still in the store, so the condition counts them.

import { KeyValueAt, ListFlag, ListResultAt, RANGE } from "../../commands.js";
import type { ListResult, RangeCondition, Span, TimedKeyValue } from "../../commands.js";
import { restOf, type Range } from "../ranges/ranges.js";

/** As the limit of a list, this asks for all keys. */
export const NO_LIMIT = 0;

export class RangePager {
  /** The rows read so far, without the hidden ones. */
  readonly rows: TimedKeyValue[] = [];
  readonly #range: Range;
  readonly #isHidden: (key: string) => boolean;
  #hiddenCount = 0;
  /** The part of the range that the next page reads. */
  #unread: Span;
  #hasMore = true;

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

  add(page: ListResult): void {
    const pageRows = page[ListResultAt.rows];
    for (const row of pageRows) {
      if (this.#isHidden(row[KeyValueAt.key])) {
        this.#hiddenCount++;
      } else {
        this.rows.push(row);
      }
    }

    this.#hasMore = page[ListResultAt.hasMore];
    if (this.#hasMore) {
      const lastRow = pageRows.at(-1) as TimedKeyValue;
      this.#unread = restOf(this.#unread, this.#range.flags, lastRow[KeyValueAt.key]);
    }
  }

  /** Returns the condition that the part of the range which was read is unchanged since `revision`. */
  conditionAt(revision: number): RangeCondition {
    const { span, flags } = this.#range;
    const [prefix, from, to] = this.#hasMore ? partBefore(this.#unread, span, flags) : span;
    return [prefix, RANGE, this.rows.length + this.#hiddenCount, revision, from, to];
  }
}

/** Returns the part of `span` that a list has passed before it reaches `unread`. A reverse list begins at the top. */
function partBefore(unread: Span, span: Span, flags: number): Span {
  const [prefix, from, to] = span;
  const [, unreadFrom, unreadTo] = unread;
  return flags === ListFlag.reverse ? [prefix, unreadTo, to] : [prefix, from, unreadFrom];
}

import { bisect } from "../../../runtime/index.js";
import type { Span } from "../../commands.js";
import { toByteString } from "../../keys.js";
import { boundsOf } from "../../store/reads.js";

interface Interval {
  readonly start: string;
  /** The position, among the transaction's writes, of the last range delete that covers the interval. */
  readonly position: number;
}

/** The position of a key that no range delete covers. */
export const NOT_DELETED = -1;

/**
 * An interval map of the range deletes that a transaction has buffered. For each key it tells the position of the last
 * range delete that covers it. A *position* is an index into the transaction's list of writes. Keys are compared as
 * bytes, as the store does.
 */
export class DeletedRanges {
  /** The intervals in the order of their keys. Each reaches up to the start of the next. */
  #intervals: Interval[] = [{ start: "", position: NOT_DELETED }];

  add(span: Span, position: number): void {
    // `to` is exclusive, and "" means that the range has no upper bound.
    const [prefix, spanFrom, spanTo] = span;
    const [from, to] = boundsOf([toByteString(prefix), toByteString(spanFrom), toByteString(spanTo)]);
    if (to !== "" && to <= from) return;

    // The new interval replaces all that start between `from` and `to`, both included. If the range has an upper bound,
    // the old interval that contains `to` continues from there.
    const first = bisect(0, this.#intervals.length, (at) => this.#at(at).start >= from);
    const last = to === "" ? this.#intervals.length - 1 : this.#indexOf(to);
    const added = [{ start: from, position }];
    if (to !== "") added.push({ start: to, position: this.#at(last).position });

    const replacedCount = last + 1 - first;
    this.#intervals.splice(first, replacedCount, ...added);
  }

  positionOf(key: string): number {
    return this.#at(this.#indexOf(toByteString(key))).position;
  }

  copy(): DeletedRanges {
    const copy = new DeletedRanges();
    copy.#intervals = [...this.#intervals];
    return copy;
  }

  #indexOf(bytes: string): number {
    return bisect(0, this.#intervals.length, (at) => this.#at(at).start > bytes) - 1;
  }

  #at(index: number): Interval {
    return this.#intervals[index] as Interval;
  }
}

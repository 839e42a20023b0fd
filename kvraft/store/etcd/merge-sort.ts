// Bottom-up merge sort for etcd's sorted ranges. It sorts indexes in typed arrays, which take no space in V8's heap.
//
// Unlike `Array.sort` it can pause: it is a generator that yields the amount of work that it has done, as those in
// ranges.ts do. One unit of work is about the time that a range takes to visit one key. These amounts must never
// change. Each replica adds them up and refuses a transaction that exceeds a limit, so replicas that counted
// differently would diverge.

import type { ItemRefs } from "../item-refs.js";
import type { NumberList } from "../number-list.js";

/** Work is yielded in lumps of about this size, because each yield passes through every calling generator. */
export const LUMP = 256;

/** Compares two elements of a list, given their indexes. */
export interface Comparator {
  compare(a: number, b: number): number;
  workOf(a: number, b: number): number;
}

/** A comparison of numbers takes about a quarter of the time of visiting a key. */
export function byNumber(numbers: Pick<NumberList, "at">): Comparator {
  return { compare: (a, b) => numbers.at(a) - numbers.at(b), workOf: () => 1 / 4 };
}

/** Like `sortIndexes`, and puts the items into that order. */
export function* sortRefs(
  items: ItemRefs,
  comparator: Comparator,
  direction = 1,
  limit = Infinity,
): Generator<number, void, void> {
  const order = yield* sortIndexes(items.length, comparator, direction, limit);
  items.reorder((index) => order[index] as number);
}

/**
 * Returns the indexes below `length` in sorted order. `direction` is 1 for ascending and -1 for descending order. The
 * sort is stable. Each merge keeps only the first `limit` indexes, so a small limit takes linear time, and the result
 * has no meaning beyond it.
 */
export function* sortIndexes(
  length: number,
  comparator: Comparator,
  direction: number,
  limit: number,
): Generator<number, Uint32Array, void> {
  let work = 0;
  // Each pass merges neighbouring runs of `width` indexes from `runs` into `merged`.
  let runs = new Uint32Array(length);
  let merged = new Uint32Array(length);

  for (let width = 1; width < length; width *= 2) {
    const kept = Math.min(width, limit);
    for (let start = 0; start < length; start += 2 * width) {
      const leftEnd = Math.min(start + kept, length);
      const rightEnd = Math.min(start + width + kept, length);
      // The first pass also fills in the indexes. Doing all of that beforehand would be a long stretch without a yield.
      if (width === 1) for (let i = start; i < rightEnd; i++) runs[i] = i;

      let left = start;
      let right = start + width;
      for (let taken = 0; taken < limit; taken++) {
        const hasLeft = left < leftEnd;
        const hasRight = right < rightEnd;
        if (!hasLeft && !hasRight) break;

        // A tie takes the left index, which keeps the sort stable.
        let takesRight = !hasLeft;
        if (hasLeft && hasRight) {
          work += comparator.workOf(runs[right] as number, runs[left] as number);
          takesRight = direction * comparator.compare(runs[right] as number, runs[left] as number) < 0;
        }
        merged[start + taken] = runs[takesRight ? right++ : left++] as number;

        if (work >= LUMP) {
          yield work;
          work = 0;
        }
      }
    }
    [runs, merged] = [merged, runs];
  }
  // The work since the last lump is not yielded. That must stay so, because all releases must count the same.
  return runs;
}

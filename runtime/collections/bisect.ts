/**
 * Binary search: returns the first integer from `from` on and before `to` for which `isReached` is true, or else `to`.
 * Once `isReached` is true, it must be true for all later integers.
 */
export function bisect(from: number, to: number, isReached: (at: number) => boolean): number {
  let low = from;
  let high = to;
  while (low < high) {
    // A log index may exceed 32 bits, so this is not a shift.
    const middle = Math.floor((low + high) / 2);
    if (isReached(middle)) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return low;
}

/** Returns the first index of a sorted array whose value is at least `least`, or else the array's length. */
export function lowerBound<T extends number | string>(ascending: ArrayLike<T>, least: T): number {
  return bisect(0, ascending.length, (at) => (ascending[at] as T) >= least);
}

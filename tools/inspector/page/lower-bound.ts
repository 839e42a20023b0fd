/**
 * Binary search: returns the first index below `count` at which `isThere` holds, or `count` if there is none. Once `isThere`
 * holds, it must hold for all later indexes.
 */
export function firstPlace(count: number, isThere: (place: number) => boolean): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isThere(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Returns the first index of a sorted array whose value is at least `least`, or the array's length if there is none. */
export function lowerBound(ascending: ArrayLike<number>, least: number): number {
  return firstPlace(ascending.length, (place) => (ascending[place] as number) >= least);
}

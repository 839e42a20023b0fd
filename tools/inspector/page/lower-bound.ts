/** The first of the places below `count` where `isThere` holds, for what holds from some place on; `count`: nowhere. */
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

/** The first place in ascending numbers whose number is not below `least`; their count where all are. */
export function lowerBound(ascending: ArrayLike<number>, least: number): number {
  return firstPlace(ascending.length, (place) => (ascending[place] as number) >= least);
}

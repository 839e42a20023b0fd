// Precomputes how late each put's value can still be read. The linearizability search uses this to place a put together
// with all its readers (pruning rule 7, in lazy-writes.ts). A position is an index among the history's events in time
// order.

import { bisect, lowerBound } from "../../runtime/index.js";
import { DIFFERS, READ, REMOVE, SWAP, WRITE, type Problem } from "./model.js";
import { NEVER } from "./operations.js";

/** For each put, the steps that may observe its value. This applies only to problems without appends and versions. */
export interface Readers {
  /** Every observer of put i is called before this position, because by then another put must have overwritten it. */
  readonly horizon: Int32Array;
  /**
   * The last call before the horizon that reads the put's value, or is a cas that failed on another value; -1 if none.
   */
  readonly last: Int32Array;
}

export function findReaders(problem: Problem): Readers {
  const { call, expected, kind, ret, size, written } = problem;
  const horizon = new Int32Array(size);
  const last = new Int32Array(size).fill(-1);
  // The first return among the overwriting steps from step i on.
  const firstReturn = new Int32Array(size + 1).fill(NEVER);
  for (let i = size - 1; i >= 0; i--) {
    const overwrites = kind[i] === WRITE || kind[i] === SWAP || kind[i] === REMOVE;
    firstReturn[i] = Math.min(firstReturn[i + 1] as number, overwrites ? (ret[i] as number) : NEVER);
  }
  const readsOf = new Map<number, number[]>();
  const refusals: number[] = [];
  for (let i = 0; i < size; i++) {
    if (kind[i] === DIFFERS) refusals.push(call[i] as number);
    if (kind[i] !== READ) continue;
    const calls = readsOf.get(expected[i] as number);
    if (calls) {
      calls.push(call[i] as number);
    } else {
      readsOf.set(expected[i] as number, [call[i] as number]);
    }
  }
  for (let i = 0; i < size; i++) {
    if (kind[i] !== WRITE) continue;
    // Steps called after i returned are ordered after it. The first of them to return has overwritten i's value.
    const firstAfter = bisect(0, size, (step) => (call[step] as number) >= (ret[i] as number));
    const limit = firstReturn[firstAfter] as number;
    horizon[i] = limit;
    for (const calls of [readsOf.get(written[i] as number), refusals]) {
      const before = calls ? lowerBound(calls, limit) : 0;
      if (before > 0) last[i] = Math.max(last[i] as number, (calls as number[])[before - 1] as number);
    }
  }
  return { horizon, last };
}

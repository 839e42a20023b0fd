// The work meter: a counter of CPU work, by which long operations are cut into time slices without reading a clock. The
// store's data structures charge it for each item that they visit, so the cost of any operation is known without a
// formula for that operation. An operation whose size a caller controls is a generator, which yields whenever
// `mustPause` says so.
//
// There is one meter, because there is one thread. Schedulers use only differences of it, and all charges are integers,
// so a simulation does not depend on what the process has run before.

import type { WorkBudget } from "./time-slicer.js";

/** An operation that can pause. Its result must not depend on where it does. */
export type Steps<T = void> = Generator<void, T, void>;

/** The work of one slice, which takes about 10 ms. The unit is a visit to one key. */
export const SLICE_WORK = 32_768;

/** `done` is all work charged so far, and `pauseAt` the value of `done` at which the running slice must pause. */
const meter = { done: 0, pauseAt: Infinity };

/** Charges a whole number of units. */
export function charge(units: number): void {
  meter.done += units;
}

/** Charges one unit, and one more for each 256 bytes that are about to be compared, hashed or copied. */
export function chargeBytes(bytes: number): void {
  meter.done += 1 + (bytes >>> 8);
}

/** Returns the work that this process has charged so far. */
export function workDone(): number {
  return meter.done;
}

/** Whether the running slice has used up its budget. It is false outside of `runSlice`. */
export function mustPause(): boolean {
  return meter.done >= meter.pauseAt;
}

/** Continues an operation until it pauses or ends, and charges its work to `budget`. */
export function runSlice<T>(steps: Steps<T>, budget: WorkBudget): IteratorResult<void, T> {
  const { done, pauseAt } = meter;
  meter.pauseAt = done + budget.left;
  try {
    return steps.next();
  } finally {
    meter.pauseAt = pauseAt;
    budget.spend(meter.done - done);
  }
}

/** Runs an operation to its end without a pause. */
export function runToEnd<T>(steps: Steps<T>): T {
  for (;;) {
    const next = steps.next();
    if (next.done === true) return next.value;
  }
}

/** Like `Array.some`, with a chance to pause before each element. */
export function* someInSteps<T>(elements: Iterable<T>, isMatch: (element: T) => boolean): Steps<boolean> {
  for (const element of elements) {
    if (mustPause()) yield;
    if (isMatch(element)) return true;
  }
  return false;
}

// Fails the loading of a replica's state (a snapshot and its log) with a HeapTooSmallError just before V8 would abort
// the process for lack of heap.
//
// The size of a file says little about the heap that it needs, so the guard measures. Garbage must not count, so the
// guard collects it first. It does so only when the heap is about to overflow, and never in a process with heap to
// spare.
//
// If a load fills three quarters of the heap, kvraft turns off V8's early abort after futile collections, for the whole
// process.

import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { flaggedOldBytes, HeapTooSmallError, oldGenerationBytes } from "./heap.js";

/** The heap that is left for one more step of loading, and for reporting the error. */
const MARGIN_BYTES = 2 << 20;
/** If the rest of a load is expected to need less heap than this, it may just fit, so it gets the narrow margin. */
const MAX_LAST_BYTES = 3 << 20;
/** Two of V8's pages. Some margin must remain, because the estimate can be wrong. */
const NARROW_MARGIN_BYTES = 512 << 10;
/** The commands of a log are decoded in batches of this size, with no check in between. */
const MAX_STEP_BYTES = 1 << 20;
/** V8 begins to count futile collections a little above this fraction of the heap. */
const NEAR_FRACTION = 3 / 4;
/** A collection must leave this fraction of the heap for further loading, or the next one would follow at once. */
const MIN_FREE_FRACTION = 0.002;
/** V8 reserves three semi-spaces for the young generation, of which the "new space" has two. */
const YOUNG_PER_NEW_SPACE = 3 / 2;

type Collect = (options?: { type: "minor" }) => void;

let collect: Collect | undefined;
let flags: string | undefined;
/** A lower bound of the old generation's limit, computed once. */
let leastLimit: number | undefined;
/** The largest size of the young generation that has been seen so far. */
let youngBytes = 0;

const nodeFlags = (): string => (flags ??= [process.env.NODE_OPTIONS, ...process.execArgv].join(" "));

/** Returns the size of this process's old generation, or a little less. */
export function heapBytesOfProcess(): number {
  return oldGenerationBytes(getHeapStatistics().heap_size_limit, nodeFlags());
}

/**
 * Returns the check to call between the steps of one load. It throws HeapTooSmallError if the heap is full of live
 * objects. `progress` returns the fraction of the load that is done. With it, a load that is about to end may use most
 * of the margin. `followingBytes` returns the size of the log that is still to be replayed, whose next step must fit
 * too.
 */
export function guardHeap(progress?: () => number, followingBytes?: () => number): () => void {
  // Bun has no V8, and imitates its statistics by walking the whole heap.
  if (process.versions["bun"] !== undefined) return () => {};
  let leastUsed = Infinity;
  const expectedGrowth = (): number => {
    if (progress === undefined) return Infinity;
    const used = getHeapStatistics().used_heap_size;
    leastUsed = Math.min(leastUsed, used);
    const done = progress();
    return done > 0 ? ((used - leastUsed) * (1 - done)) / done : 0;
  };
  const mayFit = (): boolean => {
    const growth = expectedGrowth();
    if (growth >= MAX_LAST_BYTES) return false;
    const nextStep = Math.min(MAX_STEP_BYTES, growth + (followingBytes?.() ?? 0));
    const { taken, limit } = measure();
    return taken + nextStep < limit - NARROW_MARGIN_BYTES;
  };
  return () => {
    const { used_heap_size: used, total_heap_size: total } = getHeapStatistics();
    leastUsed = Math.min(leastUsed, used);
    if (total >= (leastLimit ??= heapBytesOfProcess()) / 2) makeRoom(mayFit);
  };
}

/** Collects garbage if the heap is full, the cheapest way first. @throws HeapTooSmallError */
function makeRoom(mayFit: () => boolean): void {
  const { taken, limit } = measure();
  if (taken < limit * NEAR_FRACTION) return;
  collect ??= exposeCollector();
  if (taken < limit - MARGIN_BYTES || mayFit()) return;

  const hasRoom = (): boolean => measure().taken < limit * (1 - MIN_FREE_FRACTION) - MARGIN_BYTES || mayFit();
  collect({ type: "minor" });
  if (hasRoom()) return;
  collect();
  if (hasRoom()) return;
  setFlagsFromString("--compact-on-every-full-gc");
  collect();
  setFlagsFromString("--no-compact-on-every-full-gc");
  if (!hasRoom()) throw new HeapTooSmallError(limit);
}

/**
 * Returns the limit of the old generation, and what would count against it if all young objects survived. V8 counts
 * whole pages. Without a flag the limit is too high until the young generation has its full size, which it reaches
 * early in a long load.
 */
function measure(): { readonly taken: number; readonly limit: number } {
  let taken = 0;
  for (const { space_name: name, space_size: size, space_used_size: used } of getHeapSpaceStatistics()) {
    if (name === "new_space") youngBytes = Math.max(youngBytes, roundDown(size) * YOUNG_PER_NEW_SPACE);
    taken += name.startsWith("new_") ? used : size;
  }
  const total = getHeapStatistics().heap_size_limit;
  return { taken, limit: flaggedOldBytes(total, nodeFlags()) ?? total - youngBytes };
}

/** A semi-space grows by doubling. The reported size may also include pages that a collection has kept in place. */
const roundDown = (bytes: number): number => 2 ** Math.floor(Math.log2(bytes));

function exposeCollector(): Collect {
  // V8 also aborts after four collections in a row that free little, and would count those of the guard.
  setFlagsFromString("--no-detect-ineffective-gcs-near-heap-limit");
  const { gc } = globalThis as { gc?: unknown };
  if (typeof gc === "function") return gc as Collect;
  setFlagsFromString("--expose-gc");
  const exposed = runInNewContext("gc") as Collect;
  setFlagsFromString("--no-expose-gc");
  return exposed;
}

// Fails the loading of a replica's state (a snapshot and its log) with a HeapTooSmallError just before V8 would abort
// the process for lack of heap.
//
// The size of a file says little about the heap that it needs, so the guard measures. Garbage must not count, so the
// guard collects it first. It does so only when the heap is about to overflow, and never in a process with heap to
// spare.
//
// As the heap fills, the guard goes through these stages:
// 1. Below three quarters of the limit, it only measures, and below half it does not even do that in detail.
// 2. Above that, it turns off V8's early abort after futile collections, for the whole process.
// 3. Within `MARGIN_BYTES` of the limit, it collects garbage, and throws if that frees too little.
//
// A load that is almost finished may go on into the margin, until only `NARROW_MARGIN_BYTES` are left.

import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { flaggedOldBytes, HeapTooSmallError, oldGenerationBytes } from "./heap.js";

/** The heap that is left for one more step of loading, and for reporting the error. */
const MARGIN_BYTES = 2 << 20;
/** A load counts as almost finished if its rest is expected to need less heap than this. */
const ALMOST_FINISHED_BYTES = 3 << 20;
/** The margin for an almost finished load: two of V8's pages. Some must remain, because the estimate can be wrong. */
const NARROW_MARGIN_BYTES = 512 << 10;
/** The most growth to expect between two checks, because a log's commands are decoded in batches of this size. */
const MAX_STEP_BYTES = 1 << 20;
/** V8 begins to count futile collections a little above this fraction of the heap. */
const NEAR_FRACTION = 3 / 4;
/** A collection must leave this fraction of the heap for further loading, or the next one would follow at once. */
const MIN_FREE_FRACTION = 0.002;
/**
 * The young generation's share of the heap, relative to the "new space" that V8 reports. V8 reserves three equal blocks
 * (semi-spaces) for young objects, and the new space has two of them.
 */
const YOUNG_PER_NEW_SPACE = 3 / 2;

type Collect = (options?: { type: "minor" }) => void;

/** V8's `gc` function, once a load has come near the limit. */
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

  // The lowest heap usage during this load, from which its growth is measured.
  let leastUsed = Infinity;

  /** Estimates the heap that the rest of the load needs. */
  const expectedGrowth = (): number => {
    if (progress === undefined) return Infinity;
    const used = getHeapStatistics().used_heap_size;
    leastUsed = Math.min(leastUsed, used);
    const done = progress();
    // The rest is assumed to grow the heap at the same rate as the part that is done. Without any progress there is no
    // rate yet, and the estimate is 0.
    return done > 0 ? ((used - leastUsed) * (1 - done)) / done : 0;
  };

  /** Whether the load is almost finished, and its next step leaves the narrow margin free. */
  const canFinishInMargin = (): boolean => {
    const growth = expectedGrowth();
    if (growth >= ALMOST_FINISHED_BYTES) return false;

    // The next step can at most load all that is left, including the log.
    const logBytes = followingBytes?.() ?? 0;
    const nextStep = Math.min(MAX_STEP_BYTES, growth + logBytes);
    const { taken, limit } = measure();
    return taken + nextStep < limit - NARROW_MARGIN_BYTES;
  };

  return () => {
    const { used_heap_size: used, total_heap_size: total } = getHeapStatistics();
    leastUsed = Math.min(leastUsed, used);
    leastLimit ??= heapBytesOfProcess();
    if (total >= leastLimit / 2) makeRoom(canFinishInMargin);
  };
}

/** Collects garbage if the heap is full, the cheapest way first. @throws HeapTooSmallError */
function makeRoom(canFinishInMargin: () => boolean): void {
  const { taken, limit } = measure();
  if (taken < limit * NEAR_FRACTION) return;

  // This comes before a collection is needed, because V8's early abort must be off from here on.
  collect ??= takeOverCollections();
  if (taken < limit - MARGIN_BYTES || canFinishInMargin()) return;

  // A collection must free a little more than the margin, or the next check would collect again.
  const targetBytes = limit * (1 - MIN_FREE_FRACTION) - MARGIN_BYTES;
  const hasRoom = (): boolean => measure().taken < targetBytes || canFinishInMargin();

  collect({ type: "minor" });
  if (hasRoom()) return;

  collect();
  if (hasRoom()) return;

  // Last, compact the heap, which frees the pages that are only partly used.
  setFlagsFromString("--compact-on-every-full-gc");
  collect();
  setFlagsFromString("--no-compact-on-every-full-gc");
  if (!hasRoom()) throw new HeapTooSmallError(limit);
}

/**
 * Returns the `limit` of the old generation, and the bytes that would be `taken` of it if all young objects survived.
 * Each measurement also updates `youngBytes`.
 *
 * Unless --max-old-space-size gives the limit, it is the whole heap's limit minus `youngBytes`. That is too high until
 * the young generation has its full size, which it reaches early in a long load.
 */
function measure(): { readonly taken: number; readonly limit: number } {
  let taken = 0;
  for (const { space_name: name, space_size: size, space_used_size: used } of getHeapSpaceStatistics()) {
    if (name === "new_space") {
      youngBytes = Math.max(youngBytes, floorToPowerOfTwo(size) * YOUNG_PER_NEW_SPACE);
    }
    // Young objects would bring only their own bytes, whereas V8 counts the old spaces in whole pages.
    const isYoung = name.startsWith("new_");
    taken += isYoung ? used : size;
  }

  const total = getHeapStatistics().heap_size_limit;
  return { taken, limit: flaggedOldBytes(total, nodeFlags()) ?? total - youngBytes };
}

/** A semi-space grows by doubling. The reported size may also include pages that a collection has kept in place. */
const floorToPowerOfTwo = (bytes: number): number => 2 ** Math.floor(Math.log2(bytes));

/** Turns off V8's early abort for the whole process, and returns V8's `gc` function. */
function takeOverCollections(): Collect {
  // V8 also aborts after four collections in a row that free little, and would count those of the guard.
  setFlagsFromString("--no-detect-ineffective-gcs-near-heap-limit");

  const { gc } = globalThis as { gc?: unknown };
  if (typeof gc === "function") return gc as Collect;
  setFlagsFromString("--expose-gc");
  const exposed = runInNewContext("gc") as Collect;
  setFlagsFromString("--no-expose-gc");
  return exposed;
}

// Allocates the buffers in which the B+tree's leaves (leaf.ts) keep their records. A free list reuses buffers, to spare
// the garbage collector. A leaf's *load* says how full it is: it is the total size of its records, in which each item
// counts for a minimum number of bytes (`loadOf` in leaf.ts).

import { allocate, MAX_RECORD_BYTES, NO_BYTES, type PageBytes } from "./records.js";

/** The size of a full page, and the highest load of a leaf. */
export const PAGE_BYTES = 16 << 10;
/** A new leaf takes items until it has this load, which leaves room for its last record. */
export const NEW_LEAF_LOAD = PAGE_BYTES - MAX_RECORD_BYTES;
const MIN_PAGE_BYTES = 256;
/**
 * A new buffer has about this much free space for each item at most. The store estimates its memory use with a fixed
 * overhead for each item, and that estimate would be too low if the free space grew with the size of the records.
 */
const FREE_BYTES_PER_ITEM = 64;
const SIZE_STEP = 512;
const MAX_FREE_BUFFERS = 64;

/**
 * Returns the size of a new buffer for the records of `count` items. There are few sizes, so that buffers can be
 * reused.
 */
function bufferSizeFor(recordBytes: number, count: number): number {
  // Find the smallest power of two in which the records leave an eighth free, as they do in a new full page. The
  // comparison is `NEW_LEAF_LOAD / PAGE_BYTES < recordBytes / size`, without the divisions.
  let size = MIN_PAGE_BYTES;
  while (size < PAGE_BYTES && size * NEW_LEAF_LOAD < recordBytes * PAGE_BYTES) size *= 2;

  // That can leave up to half of the buffer free, which is too much for each item if there are only a few long ones.
  const allowedBytes = recordBytes + count * FREE_BYTES_PER_ITEM;
  const maxSize = Math.ceil(allowedBytes / SIZE_STEP) * SIZE_STEP;
  return Math.min(size, maxSize);
}

/**
 * Whether a buffer should be replaced by a smaller one. The margin keeps a single put and delete from moving a leaf
 * twice.
 */
export function isOversized(bytes: PageBytes, recordBytes: number, count: number): boolean {
  return bytes.length > bufferSizeFor(recordBytes, count) + 2 * SIZE_STEP;
}

/** The unused buffers of all trees, oldest first. */
const free: PageBytes[] = [];

/** Returns a buffer that may hold old records. */
export function takeBuffer(recordBytes: number, count: number): PageBytes {
  if (recordBytes === 0) return NO_BYTES;
  const size = bufferSizeFor(recordBytes, count);
  const index = free.findLastIndex((buffer) => buffer.length === size);
  return index < 0 ? allocate(size) : (free.splice(index, 1)[0] as PageBytes);
}

/** Takes back a buffer that no leaf and no view reads any more. */
export function releaseBuffer(buffer: PageBytes): void {
  if (buffer.length === 0) return;
  free.push(buffer);
  if (free.length > MAX_FREE_BUFFERS) free.shift();
}

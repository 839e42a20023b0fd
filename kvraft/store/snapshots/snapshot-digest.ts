// A checksum of a store's snapshot, with which the copies of a moving shard are compared
// (shards/server/move-digest.ts).

import { decode, encodeIntoSharedBuffer } from "../../../runtime/index.js";
import { extendChecksum } from "../../../service/internal.js";
import { ChunkKind, FORMAT, ITEM_CELLS, TIMED_LEASE_CELLS } from "./store-snapshot.js";

const HISTORY_REVISIONS_AT = 3;
const CELLS_PER_ROW = new Map<unknown, number>([
  [ChunkKind.timedLeases, TIMED_LEASE_CELLS],
  // These rows have one more cell, the item's base.
  [ChunkKind.basedItems, ITEM_CELLS + 1],
]);

/**
 * The digest of an encoded snapshot. It is the same on all replicas that have collected
 * their garbage: it leaves out the history, and adds up the rows' checksums, so that neither their order nor the ends
 * of chunks matter.
 */
export class SnapshotDigest {
  #sum = 0;
  #rows = 0;

  get value(): string {
    return `${this.#sum.toString(16)}-${this.#rows}`;
  }

  add(chunk: Uint8Array): void {
    const cells = decode(chunk) as readonly unknown[];
    const [kind] = cells;
    // Only the header begins with `FORMAT`. Replicas differ in its count of the history's revisions, so that is zeroed.
    if (kind === FORMAT) return this.#addRow(cells.with(HISTORY_REVISIONS_AT, 0));
    const width = CELLS_PER_ROW.get(kind);
    // Any other chunk holds history, which is left out. Pages do not occur, because a shard always moves as rows.
    if (width === undefined) return;
    for (let at = 1; at < cells.length; at += width) this.#addRow(cells.slice(at, at + width));
  }

  #addRow(row: readonly unknown[]): void {
    this.#sum = (this.#sum + extendChecksum(0, encodeIntoSharedBuffer(row))) >>> 0;
    this.#rows++;
  }
}

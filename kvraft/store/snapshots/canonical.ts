// A store's state as bytes that are the same on all replicas, so that their checksums can be compared.
//
// A snapshot will not do. Replicas keep different amounts of history, and collect deleted items at different times.
// That changes where a snapshot's chunks end, the order of its leases, and whether it still has the lease of a deleted
// key.

import { encodeIntoSharedBuffer } from "../../../runtime/index.js";
import { extendChecksum } from "../../../service/internal.js";
import { costOf, ITEM_BYTES, type Item } from "../items/items.js";
import type { Keyspace } from "../keyspace.js";
import type { LeaseRow } from "../leases/stored-forms.js";
import { PackedMap } from "../packed-map.js";
import { fromStored } from "../items/stored-value.js";
import { headerOf } from "./store-snapshot.js";

/** A chunk takes well under a millisecond. */
const CHUNK_BYTES = 128 << 10;
const ROWS_PER_CHUNK = CHUNK_BYTES / ITEM_BYTES;
/** An empty chunk lets the reader pause, and adds nothing to the bytes. */
const PAUSE = new Uint8Array(0);

/**
 * Captures the state at the time of the call, and encodes it lazily. `encodeIntoSharedBuffer` reuses its buffer, so
 * each chunk is valid only until the next.
 */
export function canonicalChunks(keys: Keyspace, revision: number, clusterVersion: number): Iterable<Uint8Array> {
  // The history is left out, so its oldest revision is given as the one after the newest.
  const header = headerOf(keys, revision, revision + 1, clusterVersion);
  const items = keys.items.copy().scan();
  const leases = keys.leases.rows();
  // A key's own lease ends with the key. But if the key was deleted lazily, the lease stays in the table until the key
  // is garbage-collected, and must be left out here. So if there is garbage, note which leases still have a key.
  const leasesWithKeys = keys.hasGarbage ? new PackedMap() : null;
  return (function* () {
    yield encodeIntoSharedBuffer(header);
    yield* itemChunks(items, leasesWithKeys);
    yield* checksumOfLeases(leases, leasesWithKeys);
  })();
}

/**
 * Encodes the items, and notes their leases in `leasesWithKeys`. A null is a tombstone, which must not move the end of
 * a chunk.
 */
function* itemChunks(items: Iterable<Item | null>, leasesWithKeys: PackedMap | null): Generator<Uint8Array> {
  let cells: unknown[] = [];
  let bytes = 0;
  let tombstones = 0;
  for (const item of items) {
    if (item === null) {
      if (++tombstones % ROWS_PER_CHUNK === 0) yield PAUSE;
      continue;
    }
    const { key, value, version, base, created, modified, lease } = item;
    cells.push(key, fromStored(value), version, base, created, modified, lease);
    if (lease !== 0) leasesWithKeys?.set(String(lease), 1);
    bytes += costOf(item);
    if (bytes < CHUNK_BYTES) continue;
    yield encodeIntoSharedBuffer(cells);
    cells = [];
    bytes = 0;
  }
  yield encodeIntoSharedBuffer(cells);
}

/** Yields pauses, and then one chunk with the sum of the leases' checksums. A sum does not depend on their order. */
function* checksumOfLeases(leases: Iterable<LeaseRow>, leasesWithKeys: PackedMap | null): Generator<Uint8Array> {
  let sum = 0;
  let rows = 0;
  for (const row of leases) {
    const [id, , isDedicated] = row;
    const hasEnded = isDedicated && leasesWithKeys !== null && leasesWithKeys.get(String(id)) === undefined;
    if (!hasEnded) sum = (sum + extendChecksum(0, encodeIntoSharedBuffer(row))) >>> 0;
    if (++rows % ROWS_PER_CHUNK === 0) yield PAUSE;
  }
  yield encodeIntoSharedBuffer(sum);
}

// Raises the revision and all key versions of a store that is restored from a backup. The cluster that the backup was
// taken from went on, and gave out revisions, versions and fencing tokens that the backup does not know. So the new
// cluster begins at a *floor*, a number above all of them.
//
// For example, a backup has a key at version 7, and the old cluster later wrote version 8, which a client has read.
// Without a floor, the new cluster's next write would also be version 8, and that client's compare-and-swap would
// overwrite a value that it has never seen. With a floor of 5000, the key has version 5000, and the comparison fails.

import { decode } from "../../../runtime/index.js";
import { fromByteString } from "../../keys.js";
import type { Item } from "../items/items.js";
import type { KvStore } from "../kv-store.js";
import { encodeChunks, FORMAT, type SnapshotHeader } from "./store-snapshot.js";

/** The position of the lease clock in a snapshot's header. */
const LEASE_CLOCK_AT = 4;
/** The header's `compacted` before any client has called etcd's Compact. */
const NEVER_COMPACTED = -1;

function headerOf(store: KvStore): SnapshotHeader {
  const [first] = store.snapshot();
  return decode(first as Uint8Array) as SnapshotHeader;
}

/**
 * Returns the highest revision or version that the store has given out. One transaction can raise a version many times.
 */
export function highestNumberOf(store: KvStore): number {
  const [, revision, deletedVersion] = headerOf(store);
  let highest = Math.max(revision, deletedVersion);
  // This visits all items. The lazy view leaves their values undecoded.
  for (const { version } of store.view.items.lazy().from()) highest = Math.max(highest, version);
  return highest;
}

/** Returns the header of the new snapshot. Like any header, it has only the fields that the store uses. */
function rebasedHeaderOf(store: KvStore, floor: number): SnapshotHeader {
  const revision = floor;
  const deletedVersion = floor;
  const historyRevisions = 0;
  const common = [FORMAT, revision, deletedVersion, historyRevisions] as const;

  // A store of cluster version 1 has no lease clock, and its header ends here.
  const leaseClockMs = headerOf(store)[LEASE_CLOCK_AT];
  if (leaseClockMs === undefined) return common;

  // Reset the lease term, because the new cluster's terms start again. With the old term, the store would ignore the
  // new leaders' expiries and checkpoints.
  const leaseTerm = 0;
  const timed = [...common, leaseClockMs, leaseTerm, floor] as const;
  const { ttlClock } = store.leases;
  if (ttlClock.ms === 0) return timed;

  // The TTL clock keeps its wall-clock times, so the first leader counts the time since the backup as downtime.
  return [...timed, NEVER_COMPACTED, ...ttlClock.save()];
}

/**
 * Returns a snapshot in which `floor` is the revision and every version. It has no history, and lacks the keys in
 * `dropped`.
 */
export function rebasedSnapshot(store: KvStore, floor: number, dropped: ReadonlySet<string>): Iterable<Uint8Array> {
  const header = rebasedHeaderOf(store, floor);
  function* items(): Generator<Item> {
    for (const item of store.view.items.from()) {
      // The check of the size avoids a lookup, which is costly on Node 26 (runtime/collections/key-map.ts).
      if (dropped.size === 0 || !dropped.has(fromByteString(item.key))) {
        // etcd's clients see `version - base` as the key's version. The new base keeps that difference.
        yield { ...item, version: floor, base: floor - (item.version - item.base) };
      }
    }
  }
  return encodeChunks(header, store.leases.rows(), items(), []);
}

// Estimates the memory of a store's items (its keys with their values). The store refuses a write that would take this
// estimate beyond its limits.
//
// Replicas must agree on the estimate. So it depends only on the items and the cluster version, and never on how a
// replica really lays them out. There are three formulas:
//
//   formula   cluster version   an item counts as
//   plain     1                 its key, its value and a fixed overhead (`ITEM_BYTES`)
//   object    2 and 3           the same, plus surcharges for its type of value and its lease
//   packed    4 and later       a record in a page (a buffer outside V8's heap) if it is short, and otherwise an object
//
// In a page, `ITEM_BYTES` stands for an item's metadata and its share of unused space. Only the replay of an old log
// uses the first two formulas.

import { followsOldRule } from "../../../service/internal.js";
import { isQueueKey } from "../../commands.js";
import { isShort } from "./item-record.js";
import { ITEM_BYTES, LONG_TEXT_HEAP_BYTES, offHeapBytesOf, Surcharge, surchargeOf, type Item } from "./items.js";
import { isStoredText, LONG_TEXT_BYTES, type StoredValue } from "./stored-value.js";

export type Sized = Pick<Item, "key" | "value" | "bytes" | "lease">;

// Like `ITEM_BYTES`, these may change only with the cluster version.
/** The heap that a record takes for its entry in its page's array of slots. */
const SLOT_HEAP_BYTES = 18;
/** The record that leads from a lease to a key, apart from its copy of that key. */
const LEASE_RECORD_BYTES = 80;
/** An entry in the index of wait queues, apart from its copy of the key. */
const QUEUE_ENTRY_BYTES = 130;

const plainBytesOf = ({ key, bytes }: Sized): number => ITEM_BYTES + key.length + bytes;

function objectBytesOf(item: Sized): number {
  return plainBytesOf(item) + surchargeOf(item.value, item.bytes) + (item.lease === 0 ? 0 : Surcharge.leasedKey);
}

const objectHeapBytesOf = (item: Sized): number => objectBytesOf(item) - offHeapBytesOf(item.value, item.bytes);

function packedBytesOf(item: Sized): number {
  const { key, bytes, lease } = item;
  if (!isShort(key, bytes)) return objectBytesOf(item);
  // A packed lease never counts more than it does in the object formula, so that an upgrade makes no store fuller.
  return plainBytesOf(item) + (lease === 0 ? 0 : Math.min(LEASE_RECORD_BYTES + key.length, Surcharge.leasedKey));
}

function packedHeapBytesOf(item: Sized): number {
  const { key, bytes, lease } = item;
  if (!isShort(key, bytes)) return objectHeapBytesOf(item);

  // A lease needs a slot and a copy of the key. Only some leases have that copy on the heap, so half of the sum counts.
  const leaseBytes = lease === 0 ? 0 : (SLOT_HEAP_BYTES + key.length) >>> 1;
  const queueBytes = isQueueKey(key) ? QUEUE_ENTRY_BYTES + key.length : 0;
  // Each page needs some objects on the heap. A record's share of them is estimated as a sixteenth of its size.
  return SLOT_HEAP_BYTES + ((key.length + bytes) >>> 4) + leaseBytes + queueBytes;
}

/**
 * The memory of the objects that wrap the buffer of one long text. Overwrites leave such objects behind for V8's
 * garbage collector, so a node under load needs 1.5 times their size.
 */
const UNCOUNTED_TEXT_BYTES = 1.5 * LONG_TEXT_HEAP_BYTES;

/**
 * Returns the memory that an item takes although `bytesOf` leaves it out. Replicas must agree on `bytesOf`, so it
 * cannot be corrected within a cluster version.
 */
function uncountedBytesOf({ value, bytes }: Sized): number {
  const isLongText = bytes >= LONG_TEXT_BYTES && isStoredText(value);
  return isLongText ? UNCOUNTED_TEXT_BYTES : 0;
}

/**
 * Whether two versions of a key are sure to count the same, as they do after most overwrites of a counter or a session.
 */
export function countsTheSame(item: Sized, next: Sized): boolean {
  // The surcharge of a text depends on its length in UTF-16 as well as on its size in UTF-8.
  const hasSameSize = item.bytes === next.bytes && item.value.length === next.value.length;
  return (
    hasSameSize && isStoredText(item.value) === isStoredText(next.value) && (item.lease === 0) === (next.lease === 0)
  );
}

type Formula = "plain" | "object" | "packed";

function formulaOf(clusterVersion: number): Formula {
  if (followsOldRule(clusterVersion, "plainSizes")) return "plain";
  return followsOldRule(clusterVersion, "objectSizes") ? "object" : "packed";
}

/** Returns what an item counts against `limits.stateBytes`. */
export function bytesOf(item: Sized | undefined, clusterVersion: number): number {
  if (item === undefined) return 0;
  const formula = formulaOf(clusterVersion);
  if (formula === "packed") return packedBytesOf(item);
  return formula === "object" ? objectBytesOf(item) : plainBytesOf(item);
}

/** Returns what an item counts against `limits.heapBytes`. */
export function heapBytesOf(item: Sized | undefined, clusterVersion: number): number {
  if (item === undefined) return 0;
  if (formulaOf(clusterVersion) === "packed") return packedHeapBytesOf(item);
  return bytesOf(item, clusterVersion) - offHeapBytesOf(item.value, item.bytes);
}

/**
 * Returns an upper bound of the bytes that a put, an append or a grant adds to the estimate. A grant has no key and no
 * value. To avoid reading the text, this assumes the worst case of UTF-8: three bytes for each UTF-16 code unit.
 *
 * For an append, `oldBytes` is the size of the present value. That may come to count twice, because one appended
 * character outside ASCII gives the whole text a surcharge (`surchargeOf`).
 */
export function maxGrowthOf(key = "", value: StoredValue = "", oldBytes = 0): number {
  const overhead = ITEM_BYTES + Surcharge.bytesValue + Surcharge.leasedKey + Surcharge.lease;
  return overhead + key.length + (typeof value === "string" ? 3 * value.length : value.byteLength) + oldBytes;
}

interface LeaseCounts {
  /** The number of leases that any number of keys can share. */
  readonly sharedCount: number;
  /** The number of leases that are dedicated to one key, and are stored as objects instead of records. */
  readonly dedicatedObjects: number;
}

/** The heap that a lease takes if it is dedicated to one key and stored as an object, as the lease of a lock is. */
export const LEASE_OBJECT_BYTES = 280;

/** The sums for all cluster versions at once, so that an upgrade need not visit the items. */
export class Footprint {
  /** The sum of `uncountedBytesOf`, which refuses no write by itself. */
  uncountedBytes = 0;
  #plainBytes = 0;
  #objectBytes = 0;
  #objectHeapBytes = 0;
  #packedBytes = 0;
  #packedHeapBytes = 0;

  /** Counts an item `times` times. A negative number removes it. */
  count(item: Sized, times: number): void {
    this.uncountedBytes += times * uncountedBytesOf(item);
    this.#plainBytes += times * plainBytesOf(item);
    this.#objectBytes += times * objectBytesOf(item);
    this.#objectHeapBytes += times * objectHeapBytesOf(item);
    this.#packedBytes += times * packedBytesOf(item);
    this.#packedHeapBytes += times * packedHeapBytesOf(item);
  }

  bytes(leases: LeaseCounts, clusterVersion: number): number {
    const formula = formulaOf(clusterVersion);
    if (formula === "plain") return this.#plainBytes;
    const items = formula === "packed" ? this.#packedBytes : this.#objectBytes;
    return items + leases.sharedCount * Surcharge.lease;
  }

  /** The plain formula has no sum of its own here, and uses the object formula. */
  heapBytes(leases: LeaseCounts, clusterVersion: number): number {
    const shared = leases.sharedCount * Surcharge.lease;
    if (formulaOf(clusterVersion) !== "packed") return shared + this.#objectHeapBytes;
    // Take the lower of the two formulas, because an upgrade must not make a store count as fuller.
    return (
      shared + Math.min(this.#objectHeapBytes, this.#packedHeapBytes + leases.dedicatedObjects * LEASE_OBJECT_BYTES)
    );
  }
}

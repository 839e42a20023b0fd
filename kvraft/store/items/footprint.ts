// Estimates the memory of a store's items (its keys with their values). The store refuses a write that would take this
// estimate beyond its limits.
//
// Replicas must agree on it, so it depends only on the items and the cluster version, never on the layout of pages. Up
// to version 3 it counts every item as objects on V8's heap, because a peer may hold it so. From version 4 on, a short
// item counts as a record: its `ITEM_BYTES` stand for its metadata and the slack of its page, and little of it is on
// the heap.

import { supports } from "../../../service/internal.js";
import { isQueueKey } from "../../commands.js";
import { isShort } from "./item-record.js";
import { ITEM_BYTES, LONG_TEXT_HEAP_BYTES, offHeapBytesOf, Surcharge, surchargeOf, type Item } from "./items.js";
import { isStoredText, LONG_TEXT_BYTES, type StoredValue } from "./stored-value.js";

export type Sized = Pick<Item, "key" | "value" | "bytes" | "lease">;

// Like `ITEM_BYTES`, these may change only with the cluster version.
/** A record's slot on the heap. Its share of the objects around its page comes on top, as a sixteenth of its size. */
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
  return plainBytesOf(item) + (lease === 0 ? 0 : Math.min(LEASE_RECORD_BYTES + key.length, Surcharge.leasedKey));
}

function packedHeapBytesOf(item: Sized): number {
  const { key, bytes, lease } = item;
  if (!isShort(key, bytes)) return objectHeapBytesOf(item);
  // Some leases hold their key as a string, and the others in a record.
  const leaseBytes = lease === 0 ? 0 : (SLOT_HEAP_BYTES + key.length) >>> 1;
  const queueBytes = isQueueKey(key) ? QUEUE_ENTRY_BYTES + key.length : 0;
  return SLOT_HEAP_BYTES + ((key.length + bytes) >>> 4) + leaseBytes + queueBytes;
}

/**
 * The objects around one long text. Overwrites leave such objects behind as garbage, so a node under load needs half as
 * much again.
 */
const UNCOUNTED_TEXT_BYTES = 1.5 * LONG_TEXT_HEAP_BYTES;

/** Returns what an item takes beyond its count: the objects around long text. */
function uncountedBytesOf({ value, bytes }: Sized): number {
  const isLongText = bytes >= LONG_TEXT_BYTES && isStoredText(value);
  return isLongText ? UNCOUNTED_TEXT_BYTES : 0;
}

/**
 * Whether two versions of a key are sure to count the same, as they do after most overwrites of a counter or a session.
 */
export function countsTheSame(item: Sized, next: Sized): boolean {
  const hasSameSize = item.bytes === next.bytes && item.value.length === next.value.length;
  return (
    hasSameSize && isStoredText(item.value) === isStoredText(next.value) && (item.lease === 0) === (next.lease === 0)
  );
}

/** Returns what an item counts against `limits.stateBytes`. */
export function bytesOf(item: Sized | undefined, clusterVersion: number): number {
  if (item === undefined) return 0;
  if (supports(clusterVersion, "packedPages")) return packedBytesOf(item);
  return supports(clusterVersion, "surcharges") ? objectBytesOf(item) : plainBytesOf(item);
}

/** Returns what an item counts against `limits.heapBytes`. */
export function heapBytesOf(item: Sized | undefined, clusterVersion: number): number {
  if (item === undefined) return 0;
  if (supports(clusterVersion, "packedPages")) return packedHeapBytesOf(item);
  return bytesOf(item, clusterVersion) - offHeapBytesOf(item.value, item.bytes);
}

/**
 * Returns an upper bound of the growth by a put or a grant, and by an append to a value of `oldBytes`. It reads no
 * text.
 */
export function maxGrowthOf(key = "", value: StoredValue = "", oldBytes = 0): number {
  const overhead = ITEM_BYTES + Surcharge.bytesValue + Surcharge.leasedKey + Surcharge.lease;
  return overhead + key.length + (typeof value === "string" ? 3 * value.length : value.byteLength) + oldBytes;
}

interface LeaseCounts {
  readonly sharedCount: number;
  readonly dedicatedObjects: number;
}

/** A dedicated lease that is an object, such as that of a lock. */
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
    if (!supports(clusterVersion, "surcharges")) return this.#plainBytes;
    const items = supports(clusterVersion, "packedPages") ? this.#packedBytes : this.#objectBytes;
    return items + leases.sharedCount * Surcharge.lease;
  }

  heapBytes(leases: LeaseCounts, clusterVersion: number): number {
    const shared = leases.sharedCount * Surcharge.lease;
    if (!supports(clusterVersion, "packedPages")) return shared + this.#objectHeapBytes;
    // The upgrade to version 4 must not make a store count as fuller.
    return (
      shared + Math.min(this.#objectHeapBytes, this.#packedHeapBytes + leases.dedicatedObjects * LEASE_OBJECT_BYTES)
    );
  }
}

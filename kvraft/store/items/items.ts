// The `Item`, in which the store holds a key with its value and metadata. This file also has the constants by which an
// item counts against the memory limit.

import { InvariantError, utf8Length } from "../../../runtime/index.js";
import { followsOldRule } from "../../../service/internal.js";
import type { KeyValue, Value } from "../../commands.js";
import type { Int64 } from "../../etcd-commands.js";
import { fromByteString } from "../../keys.js";
import { fromStored, isStoredText, LONG_TEXT_BYTES, type StoredValue } from "./stored-value.js";

/** A stored key with its value and metadata. */
export interface Item {
  /** Inside the store this is the key's bytes, one character each (see keys.ts). */
  readonly key: string;
  readonly value: StoredValue;
  /** The size of the value, counting a string as UTF-8. */
  readonly bytes: number;
  /** Increases by one with every write. A key's version is never reused, even after the key is deleted. */
  readonly version: number;
  /**
   * A new key's version starts above that of every deleted key, whereas etcd counts each key's versions from 1. So
   * etcd's clients see `version - base`. The base is 0 for a key that was created under cluster version 1.
   */
  readonly base: number;
  /**
   * The revisions that created and last modified the key. They are 0 for a write of data format 1, which has no
   * revisions.
   */
  readonly created: number;
  readonly modified: number;
  /** The id of the lease that the key is attached to, or 0 for none. */
  readonly lease: Int64;
}

/**
 * An item as `KvStore.entries` shows it: its key is text, and a lease id beyond 2^53, which only etcd's clients choose,
 * is rounded.
 */
export interface PublicItem extends Item {
  readonly value: Value;
  readonly lease: number;
}

/** The estimated memory overhead per key. All replicas enforce the store's limit with it, so it must never change. */
export const ITEM_BYTES = 160;

/** Additional memory estimates. Like `ITEM_BYTES`, they must never change. */
export const Surcharge = {
  /** The overhead of a byte value: the two objects around its bytes. */
  bytesValue: 200,
  /** The overhead of a key with a lease: its dedicated lease, or its entry in a shared one. */
  leasedKey: 200,
  /** The overhead of a lease that is not dedicated to one key. */
  lease: 400,
} as const;

/** Returns a key's current item. */
export type Lookup = (key: string) => Item | undefined;

/** Measures a value in bytes, counting text as UTF-8. An item keeps the result in `bytes`. */
export function sizeOf(value: StoredValue): number {
  return typeof value === "string" ? utf8Length(value) : value.byteLength;
}

/** Returns the estimated memory of a whole item without surcharges: its key, its value and the fixed overhead. */
export function costOf({ key, bytes }: Item): number {
  return ITEM_BYTES + key.length + bytes;
}

/**
 * Returns the memory that a value takes beyond `bytes`. V8 needs two bytes for every character if one is not Latin-1.
 */
export function surchargeOf(value: StoredValue, bytes: number): number {
  if (!isStoredText(value)) return Surcharge.bytesValue;
  const isAscii = bytes === value.length;
  if (isAscii) return 0;
  const utf16Bytes = 2 * value.length;
  return Math.max(0, utf16Bytes - bytes);
}

/** V8 keeps a byte value of up to this size on its heap. */
const MAX_HEAP_ARRAY_BYTES = 64;
/** The objects around the bytes of long text. */
export const LONG_TEXT_HEAP_BYTES = 256;

/** Returns how much of `bytes` and its surcharge takes no room on V8's heap. All replicas must agree on it. */
export function offHeapBytesOf(value: StoredValue, bytes: number): number {
  if (!isStoredText(value)) return bytes > MAX_HEAP_ARRAY_BYTES ? bytes : 0;
  if (bytes < LONG_TEXT_BYTES) return 0;
  // Of all that a long text counts, only the objects around its buffer are on the heap.
  const countedBytes = bytes + surchargeOf(value, bytes);
  return countedBytes - LONG_TEXT_HEAP_BYTES;
}

/**
 * Data format 1 has no revisions, so its keys have 0 in `created` and `modified`. Readers and
 * comparisons see this number instead. It is 1, because 0 stands for an absent key, except in the replay of old data.
 */
export type UnknownRevision = 0 | 1;

export function unknownRevisionIn(clusterVersion: number): UnknownRevision {
  return followsOldRule(clusterVersion, "unknownRevisionIsZero") ? 0 : 1;
}

/** Returns an item as the Clerk sees it, with its key as text. */
export function rowOf(item: Item, unknownRevision: UnknownRevision, keysOnly = false): KeyValue {
  const { key, value, version, created, modified } = item;
  return [
    fromByteString(key),
    keysOnly ? null : fromStored(value),
    version,
    created || unknownRevision,
    modified || unknownRevision,
  ];
}

/** Sees each comparison of a stored value that a command makes. It has no influence on the outcome. */
export type ValueObserver = (item: Item, operand: Value) => void;

/**
 * Returns the fatal error for an unknown operation. Skipping what a newer release wrote would make this replica
 * diverge.
 */
export function unknownKind(what: string, kind: unknown): InvariantError {
  return new InvariantError(`unknown kind of ${what}: ${String(kind)}; run the release that the other nodes run`);
}

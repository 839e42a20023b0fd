// Lets a transaction read its own writes: merges its buffered writes into the entries that it reads from the store.

import { KeyMap, KeySet } from "../../../runtime/index.js";
import { OpKind, type Span, type Value } from "../../commands.js";
import type { Entry } from "../../entry.js";
import { toByteString } from "../../keys.js";
import { copyIfBytes } from "../values.js";
import { valueAfter, type Write, type WriteBuffer } from "./write-buffer.js";

/** A key, and the buffered writes that decide its value. */
type WrittenKey = readonly [key: string, writes: readonly Write[]];

/** Returns the keys in a span that have a buffered put, delete or increment. */
export function writtenKeysIn(buffer: WriteBuffer, span: Span): WrittenKey[] {
  // An empty `to` means that there is no upper bound.
  const [prefix, from, to] = span.map(toByteString) as [string, string, string];
  const isInSpan = (bytes: string): boolean => bytes.startsWith(prefix) && bytes >= from && (to === "" || bytes < to);
  const keys = [...buffer.keys()].filter((key) => isInSpan(toByteString(key)));
  return keys.map((key) => [key, buffer.netWritesOf(key)]);
}

/**
 * Returns a predicate for the stored keys that a list must skip, because a range delete that is already buffered covers
 * them. The keys in `written` are not skipped, because `withWrites` decides what becomes of them.
 */
export function hiddenKeysPredicate(buffer: WriteBuffer, written: readonly WrittenKey[]): (key: string) => boolean {
  const isDeleted = buffer.deletedSoFar();
  const writtenKeys = new KeySet(written.map(([key]) => key));
  return (key) => isDeleted(key) && !writtenKeys.has(key);
}

/** Merges buffered writes into the stored entries of a range, and returns the result in ascending order. */
export function withWrites(stored: readonly Entry[], written: readonly WrittenKey[], keysOnly: boolean): Entry[] {
  const byKey = new KeyMap(stored.map((entry) => [toByteString(entry.key), entry]));
  for (const [key, writes] of written) {
    const bytes = toByteString(key);
    const entry = byKey.get(bytes);
    if (writes.at(-1)?.[0] === OpKind.delete) {
      byKey.delete(bytes);
    } else {
      // The last write is a put or an increment, so the key has a value.
      const value = keysOnly ? "" : (valueAfter(writes, entry?.value) as Value);
      byKey.set(bytes, afterPut(key, value, entry));
    }
  }
  return [...byKey.keys()].sort().map((key) => byKey.get(key) as Entry);
}

/** Returns a key's entry after a buffered put. Its version and revisions are still the stored ones. */
export function afterPut(key: string, value: Value, stored: Entry | null | undefined): Entry {
  return { version: 0, created: 0, modified: 0, ...stored, key, value: copyIfBytes(value) };
}

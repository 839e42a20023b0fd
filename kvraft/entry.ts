// The keys and changes that a Clerk returns to programs, and their conversion from the tuples on the wire
// (commands.ts).

import type { ChangeRow, EntryResult, RevisionRow, TimedKeyValue, Value } from "./commands.js";

/** A key with its value and metadata. */
export interface Entry {
  readonly key: string;
  readonly value: Value;
  /** Increases by one with every write to the key. A version is never reused, even after the key is deleted. */
  readonly version: number;
  /** The store revision that created the key. */
  readonly created: number;
  /** The store revision that last modified the key. */
  readonly modified: number;
  /**
   * The lease that the key was put with. Pass it to `put` to keep the key attached. It is reported only by
   * `entry()` and by a list with `withTtl`.
   */
  readonly lease?: { readonly id: number };
  /** The full TTL of the key or of its lease. It is reported like `lease`. */
  readonly ttlMs?: number;
  /**
   * The milliseconds until the key expires, unless its lease is renewed first. It is 0 if the key is overdue, and
   * missing for a permanent key. Only `entry()` and a list with `withTtl` report it.
   */
  readonly remainingMs?: number;
}

/** A put or a delete of one key, as reported by a watch. */
export type Change =
  | { readonly type: "put"; readonly key: string; readonly entry: Entry }
  | { readonly type: "delete"; readonly key: string };

/** The changes that one revision made to the watched keys. */
export interface Changes {
  readonly revision: number;
  readonly changes: Change[];
}

/** Converts a row, with the TTL and the lease that a list may have put inside it. */
export function entryOf(row: TimedKeyValue): Entry;
export function entryOf(row: TimedKeyValue | null): Entry | null;
export function entryOf(row: TimedKeyValue | null): Entry | null {
  if (row === null) return null;
  const [key, value, version, created, modified, remainingMs, ttlMs, id] = row;
  // A keys-only list sends null for each value, which programs see as "".
  const entry = { key, value: value ?? "", version, created, modified };
  return remainingMs === undefined ? entry : addLeaseFields({ ...entry, remainingMs }, ttlMs, id);
}

/** Converts the result of the query `entry`, which has the TTL and the lease after the row instead of inside it. */
export function entryOfResult([, row, ttlMs, id]: EntryResult): Entry | null {
  const entry = entryOf(row);
  return entry && addLeaseFields(entry, ttlMs, id);
}

function addLeaseFields(entry: Entry, ttlMs: number | undefined, id: number | undefined): Entry {
  if (ttlMs === undefined) return entry;
  return id === undefined ? { ...entry, ttlMs } : { ...entry, ttlMs, lease: { id } };
}

export function changesOf([revision, ...rows]: RevisionRow): Changes {
  const changeOf = (row: ChangeRow): Change =>
    row.length === 1 ? { type: "delete", key: row[0] } : { type: "put", key: row[0], entry: entryOf(row) };
  return { revision, changes: rows.map(changeOf) };
}

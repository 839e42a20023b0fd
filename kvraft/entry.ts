import type { ChangeRow, EntryResult, RevisionRow, KeyValue, Value } from "./commands.js";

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
   * The lease that the key was put with. Pass it to `put` to keep the key attached. Only `entry()` reports it, from cluster version
   * 2 on.
   */
  readonly lease?: { readonly id: number };
  /** The full TTL of the key or of its lease, not the time that is left. Only `entry()` reports it, from cluster version 2 on. */
  readonly ttlMs?: number;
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

export function entryOf(row: KeyValue): Entry;
export function entryOf(row: KeyValue | null): Entry | null;
export function entryOf(row: KeyValue | null): Entry | null {
  if (row === null) return null;
  const [key, value, version, created, modified] = row;
  return { key, value: value ?? "", version, created, modified };
}

export function entryWithLease([, row, ttlMs, id]: EntryResult): Entry | null {
  if (row === null || ttlMs === undefined) return entryOf(row);
  return id === undefined ? { ...entryOf(row), ttlMs } : { ...entryOf(row), ttlMs, lease: { id } };
}

export function changesOf([revision, ...rows]: RevisionRow): Changes {
  const changeOf = (row: ChangeRow): Change =>
    row.length === 1 ? { type: "delete", key: row[0] } : { type: "put", key: row[0], entry: entryOf(row) };
  return { revision, changes: rows.map(changeOf) };
}

import type { ChangeRow, RevisionRow, KeyValue, Value } from "./commands.js";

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
}

/** A put or a delete of one key, as reported by a watch. */
export type Change =
  | { readonly type: "put"; readonly entry: Entry }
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

export function changesOf([revision, ...rows]: RevisionRow): Changes {
  const changeOf = (row: ChangeRow): Change =>
    row.length === 1 ? { type: "delete", key: row[0] } : { type: "put", entry: entryOf(row) };
  return { revision, changes: rows.map(changeOf) };
}

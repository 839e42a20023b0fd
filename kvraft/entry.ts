import type { ChangeRow, RevisionRow, KeyValue, Value } from "./commands.js";

/** A key and what is known about it. */
export interface Entry {
  readonly key: string;
  readonly value: Value;
  /** One more with every write. None ever comes back, also not after a delete. */
  readonly version: number;
  /** The revision of the store that created the key, and the one that last changed it. */
  readonly created: number;
  readonly modified: number;
}

export type Change =
  | { readonly type: "put"; readonly entry: Entry }
  | { readonly type: "delete"; readonly key: string };

/** All that one revision changed, as far as it was asked for. */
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

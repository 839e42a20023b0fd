import { assert } from "../../runtime/index.js";
import type { Packed, Row, StoredSnapshot } from "../../storage/index.js";
import { makeEntry, type Entry, type EntryType, type Snapshot } from "./types.js";

// How storage keeps entries and snapshots. It looks into neither.

/** @throws InvariantError for a row that is not of this engine */
export function entryOf(row: Row | Packed | undefined): Entry {
  if (row !== undefined && "toRow" in row) return row as Entry;
  const [term, type, data] = row ?? [];
  const isEntry = row?.length === 3 && data instanceof Uint8Array;
  assert(isEntry, "the storage holds something else than entries; was it written by another engine?");
  return makeEntry(term as number, type as EntryType, data);
}

export function storedOf({ index, term, data, members }: Snapshot): StoredSnapshot {
  return { index, about: [term, members], data };
}

/** Version 0.1 wrote snapshots without members: then they are `firstMembers`. */
export function snapshotOf({ index, about, data }: StoredSnapshot, firstMembers: readonly number[] = []): Snapshot {
  const [term, members = firstMembers] = about as [number, (readonly number[])?];
  return { index, term, members, data };
}

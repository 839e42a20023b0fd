import { assert, isBytes } from "../../runtime/index.js";
import { PagedBytes, type Packed, type Row, type StoredSnapshot } from "../../storage/index.js";
import { packMembers, unpackMembers } from "./member-list.js";
import { PagedEntry } from "./paged-entries.js";
import { makeEntry, type Entry, type EntryType, type Snapshot } from "./types.js";

// Converts entries and snapshots to and from their stored form, which is opaque to storage.

/** @throws InvariantError if another engine wrote the stored entry. */
export function entryOf(row: Row | Packed | undefined): Entry {
  // Storage in memory returns the entry object itself. Otherwise a row is `[term, type, data]`.
  if (row !== undefined && "toRow" in row) return row as Entry;
  const [term, type, data] = row ?? [];
  if (row?.length === 3 && data instanceof PagedBytes) return new PagedEntry(term as number, data.length);
  const isEntry = row?.length === 3 && isBytes(data);
  assert(isEntry, "the storage holds a record that is not a log entry; was it written by another engine?");
  return makeEntry(term as number, type as EntryType, data);
}

export function storedOf({ index, term, data, members, memberList, membersIndex = index }: Snapshot): StoredSnapshot {
  const changed = memberList === undefined ? [] : [packMembers(memberList), membersIndex];
  // `about` is the snapshot's metadata. The full member list and its index are included only once the members have
  // changed.
  return { index, about: [term, members, ...changed], data };
}

/** Decodes a stored snapshot. Those of version 0.1 have no member list, and get `firstMembers`. */
export function snapshotOf({ index, about, data }: StoredSnapshot, firstMembers: readonly number[] = []): Snapshot {
  const [term, members = firstMembers, packed, membersIndex] = about as [
    number,
    (readonly number[])?,
    unknown?,
    number?,
  ];
  return {
    index,
    term,
    members,
    data,
    ...(packed !== undefined && { memberList: unpackMembers(packed), membersIndex }),
  };
}

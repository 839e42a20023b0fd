import { assert, isBytes } from "../../runtime/index.js";
import { PagedBytes, type Packed, type Row, type StoredSnapshot } from "../../storage/contract.js";
import { packMembers, unpackMembers } from "./member-list.js";
import { PagedEntry } from "./paged-entries.js";
import { makeEntry, type Entry, type EntryType, type Snapshot } from "./types.js";

// Converts entries and snapshots to and from their stored form, which is opaque to storage. An entry is stored as a
// "row", `[term, type, data]`.

/**
 * The metadata of a stored snapshot. Release 0.1 stored only the term. The last two
 * values are present once the members have changed: the whole member list, with learners and addresses, and its log
 * index.
 */
type SnapshotMetadata = [term: number, voterIds?: readonly number[], packedList?: unknown, listIndex?: number];

/**
 * Decodes a stored entry.
 * @throws InvariantError if `row` is missing, or if another engine wrote it.
 */
export function entryOf(row: Row | Packed | undefined): Entry {
  // Storage in memory returns the entry object itself, which has a method `toRow`. Disk storage returns an array.
  if (row !== undefined && "toRow" in row) return row as Entry;

  const [term, type, data] = row ?? [];
  // `PagedBytes` stands for data that storage has left on disk. It does that only for commands, so the type is implied.
  if (row?.length === 3 && data instanceof PagedBytes) return new PagedEntry(term as number, data.length);

  const isEntry = row?.length === 3 && isBytes(data);
  assert(isEntry, "the storage holds a record that is not a log entry; was it written by another engine?");
  return makeEntry(term as number, type as EntryType, data);
}

/** Returns the stored form of a snapshot. */
export function toStoredSnapshot(snapshot: Snapshot): StoredSnapshot {
  const { index, term, data, members, memberList, membersIndex = index } = snapshot;
  if (memberList === undefined) return { index, metadata: [term, members], data };
  return { index, metadata: [term, members, packMembers(memberList), membersIndex], data };
}

/**
 * Decodes a stored snapshot. Release 0.1 did not record the voters, so such a snapshot gets `firstMembers`: the ids of
 * the cluster's initial configuration.
 */
export function snapshotOf({ index, metadata, data }: StoredSnapshot, firstMembers: readonly number[] = []): Snapshot {
  const [term, members = firstMembers, packedList, membersIndex] = metadata as SnapshotMetadata;
  return {
    index,
    term,
    members,
    data,
    ...(packedList !== undefined && { memberList: unpackMembers(packedList), membersIndex }),
  };
}

// Encodes and decodes the records of the write-ahead log (WAL), which are the payloads of the frames in format.ts.
//
//   base record   [last index, size of the previous segment, hard state]   the first record of each segment
//   record        [needs, change, change, ...]                             each later record
//   change        [hard state, truncate from, first index, entries]        a write without its snapshot
//
// `needs` is the index of a snapshot that is being installed, or 0; see replay.ts. As everywhere in the storage
// (../types.ts), the hard state is called `hardState`, and the entries `rows`.

import { decodePooled, encode, encodeIntoSharedBuffer, isCount } from "../../runtime/index.js";
import { sizeOfRow } from "../contents.js";
import { fieldsOf, NO_CHANGE, type Row, type StorageWrite } from "../types.js";

/** The hard state and highest index at some point of the log. */
export interface LogEnd {
  /** The hard state, such as term and vote. */
  readonly hardState: Row | null;
  /** The highest index ever written or covered by an installed snapshot. */
  readonly lastIndex: number;
}

/**
 * The first record of a segment. It repeats the state so far, because earlier segments may be removed by compaction.
 */
export interface Base extends LogEnd {
  /** The size of the previous segment in bytes. */
  readonly previousEnd: number;
}

/** A WAL record, which takes effect atomically. */
export interface LogRecord {
  /**
   * The index of a snapshot written after this record, or 0. The record takes effect only if that snapshot reached the
   * disk.
   */
  readonly needs: number;
  readonly changes: readonly StorageWrite[];
}

/** Marks a record that revokes the previous one, because the snapshot that it depends on never reached the disk. */
const REVOKES = -1;
const NEEDS_NO_SNAPSHOT = 0;
/** No entry has this index, so no entry continues a run that expects it. */
const NO_RUN = -1;

export const encodeBase = ({ lastIndex, previousEnd, hardState }: Base): Uint8Array =>
  encode([lastIndex, previousEnd, hardState], "record");

export const encodeRevocation = (): Uint8Array => encode([REVOKES], "record");

/**
 * Encodes an arrival record, which confirms that the snapshot that the previous record needs has reached the disk. From
 * then on, a missing snapshot is corruption. It is an empty record: it needs no snapshot, and has no changes.
 */
export const encodeArrival = (): Uint8Array => encode([NEEDS_NO_SNAPSHOT], "record");

/**
 * Encodes a seal, the empty record that is appended to an idle log. Each record's frame stores how much of the file was
 * durable before it, so a seal proves that the last real write was complete. It has the same bytes as an arrival.
 */
export const encodeSeal = encodeArrival;

export const isSeal = (payload: Uint8Array): boolean => Buffer.compare(payload, encodeSeal()) === 0;

/**
 * Encodes a group commit as one record, or as several if it exceeds `maxRecordBytes`. If one write spans several
 * records, a crash may leave only the first ones. The next encoding of any value overwrites a record, so copy it at
 * once.
 */
export function* encodeWrites(
  writes: Iterable<StorageWrite>,
  maxRecordBytes: number,
  needs: number = NEEDS_NO_SNAPSHOT,
): Generator<Uint8Array> {
  let record: unknown[] = [needs];
  let bytes = 0;

  // A change holds a run of consecutive entries. `run` is the array inside the record's last change, so pushing to it
  // extends that change. `nextIndex` is the index that continues the run.
  let run: Row[] = [];
  let nextIndex = NO_RUN;

  for (const { hardState, truncateFrom, firstIndex, entries: rows } of writes) {
    // `truncateFrom` is the index from which the write truncates the log, or 0 if it does not.
    if (hardState !== null || truncateFrom > 0) {
      run = addChange(record, hardState, truncateFrom, firstIndex);
      nextIndex = firstIndex;
    }

    let index = firstIndex;
    for (const row of rows) {
      // An undefined row leaves the entry at its index unchanged. It is not encoded, and so ends the run.
      if (row !== undefined) {
        const size = sizeOfRow(row);
        if (bytes > 0 && bytes + size > maxRecordBytes) {
          yield encodeIntoSharedBuffer(record, "record");
          record = [needs];
          bytes = 0;
          nextIndex = NO_RUN;
        }

        if (index !== nextIndex) run = addChange(record, null, 0, index);
        // An engine may pass an entry as an object, which `fieldsOf` turns into a tuple.
        run.push(fieldsOf(row));
        bytes += size;
        nextIndex = index + 1;
      }
      index++;
    }
  }
  if (record.length > 1 || needs > 0) yield encodeIntoSharedBuffer(record, "record");
}

/** Whether `encodeWrites` has anything to record of a write. */
export function changesLog({ hardState, truncateFrom, entries }: StorageWrite): boolean {
  return hardState !== null || truncateFrom > 0 || entries.some((row) => row !== undefined);
}

/** Adds a change to a record, and returns the change's empty array of entries. */
function addChange(record: unknown[], hardState: Row | null, truncateFrom: number, firstIndex: number): Row[] {
  const entries: Row[] = [];
  record.push([hardState, truncateFrom, firstIndex, entries]);
  return entries;
}

/** Decodes the first record of a segment. @throws Error if the payload is not a base record. */
export function decodeBase(payload: Uint8Array): Base {
  const [lastIndex, previousEnd, hardState] = listIn(decodePooled(payload));
  if (isCount(lastIndex) && isCount(previousEnd) && isHead(hardState)) return { lastIndex, previousEnd, hardState };
  throw new Error("the record is not a segment's base record");
}

/**
 * Decodes a record, or returns null for a revocation of the previous one. @throws Error if the payload is malformed.
 */
export function decodeRecord(payload: Uint8Array): LogRecord | null {
  const [needs, ...changes] = listIn(decodePooled(payload));
  if (needs === REVOKES) return null;
  if (!isCount(needs)) throw new Error("the record does not begin with an index");
  return { needs, changes: changes.map(parseChange) };
}

function parseChange(change: unknown): StorageWrite {
  const [hardState, truncateFrom, firstIndex, rows] = listIn(change);
  if (isHead(hardState) && isCount(truncateFrom) && isCount(firstIndex) && isArray(rows) && rows.every(isArray)) {
    return { ...NO_CHANGE, hardState, truncateFrom, firstIndex, entries: rows };
  }
  throw new Error("the record holds a change of an unknown shape");
}

function listIn(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw new Error("the record is not a list");
}

const isArray = (value: unknown): value is Row => Array.isArray(value);
const isHead = (value: unknown): value is Row | null => value === null || isArray(value);

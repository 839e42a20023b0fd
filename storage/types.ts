// The interface between a consensus engine (Raft or Paxos) and its stable storage, in memory (persister.ts) or on disk
// (storage.ts).

import { Internal, type SnapshotBlob } from "../runtime/index.js";

/** A stored entry, hard state or snapshot metadata: a tuple of plain data (see `encode`) that is opaque to storage. */
export type Row = readonly Field[];
/** @inline */
export type Field = null | boolean | number | string | Uint8Array | Row;

/**
 * An entry that is converted to a `Row` only on demand, because most entries are written once and never read back.
 * @inline
 */
export interface Packed {
  toRow(): Row;
  /** Equals `sizeOf(this.toRow())`, without building the row. */
  readonly size: number;
}

export const fieldsOf = (row: Row | Packed): Row => ("toRow" in row ? row.toRow() : row);

/**
 * A snapshot that replaces all entries up to `index`.
 * @inline
 */
export interface StoredSnapshot {
  readonly index: number;
  /** The metadata about the snapshot, such as its last term, which the engine needs before it reads the data. */
  readonly metadata: Row;
  readonly data: SnapshotBlob;
}

/** The state that a server loads from its storage at startup. */
export interface StoredState {
  /** The hard state, such as term and vote, or null if none was ever written. */
  readonly hardState: Row | null;
  readonly snapshot: StoredSnapshot | null;
  /** The entries from the first index after the snapshot. A hole is undefined. */
  readonly entries: readonly (Row | undefined)[];
}

export const EMPTY: StoredState = { hardState: null, snapshot: null, entries: [] };

/**
 * One incremental change. A crash may leave a prefix of a large one: the hard state and the truncation, then the first
 * entries. A write that installs a snapshot (`isInstalled`) is atomic.
 */
export interface StorageWrite {
  /** The new hard state, or null to keep the current one. */
  readonly hardState: Row | null;
  /** The new snapshot, or null to keep the current one. Entries up to its index are discarded. */
  readonly snapshot: StoredSnapshot | null;
  /**
   * Whether the snapshot comes from another server, so that the stored entries do not cover it. The write then
   * completes only when the snapshot is durable too.
   *
   * A local snapshot may be lost in a crash, which loses no data. It may also reach the disk before earlier writes that
   * change no entry that it covers. The writes still complete in order.
   */
  readonly isInstalled: boolean;
  /** If not 0, the entries from this index on are truncated. */
  readonly truncateFrom: number;
  /**
   * The index of `entries[0]`. Each row replaces the entry at its index; undefined leaves it unchanged. The log may
   * have holes, because a Paxos acceptor can vote for indices in any order.
   */
  readonly firstIndex: number;
  readonly entries: readonly (Row | Packed | undefined)[];
}

/** An empty write, to be spread into an object with the fields that change. */
export const NO_CHANGE: StorageWrite = {
  hardState: null,
  snapshot: null,
  isInstalled: false,
  truncateFrom: 0,
  firstIndex: 0,
  entries: [],
};

/**
 * Returns one write that recreates the whole stored state in an empty storage. The write is `isInstalled`, because that
 * storage does not hold the entries that the snapshot covers.
 */
export function wholeOf({ hardState, snapshot, entries }: StoredState): StorageWrite {
  return { ...NO_CHANGE, hardState, snapshot, isInstalled: true, firstIndex: (snapshot?.index ?? 0) + 1, entries };
}

/** A server's stable storage. Writes are incremental, and are applied and completed in the order of the calls. */
export interface Storage {
  /** Returns the stored state. Call it once, before the first write. */
  load(): StoredState;
  /**
   * Makes `write` durable, then calls `done`, possibly synchronously. After an error the server must stop, because the
   * state on disk is unknown.
   */
  write(write: StorageWrite, done: (error: Error | null) => void): void;
  /** Returns the stored size of the hard state and the entries in bytes, without the snapshot. */
  stateSize(): number;
  /**
   * Optional. Takes a snapshot up to `index` by streaming `chunks` to a temporary file, so that it need not be held in
   * memory. A `write` with the returned blob commits it; a later call or a restart discards it.
   *
   * With `isScratch`, the snapshot is never committed. The caller only reads the blob, and the file stays until the
   * caller has called the blob's `release`.
   * @throws DiskFullError after discarding the partial snapshot.
   */
  take?(index: number, chunks: AsyncIterable<Uint8Array>, isScratch?: boolean): Promise<SnapshotBlob>;
  /** @internal Reads back the entries that were left on disk. It is present if the storage was opened with paging. */
  readonly [Internal.paging]?: Paging | undefined;
}

/** @internal The options of paging, which leaves old entries and large snapshots on disk to save memory (paging.ts). */
export interface PagingOptions {
  /** The most bytes of entries, and the largest snapshot, to keep in memory. */
  readonly memoryBytes: number;
  /** @internal Called at intervals while the log is read. Its error fails the opening, and changes no file. */
  readonly checkHeap?: (() => void) | undefined;
  /** Whether a snapshot of more than `memoryBytes` may stay in its file, instead of being read into memory. */
  readonly streamsSnapshot: boolean;
  /**
   * Whether this row's payload, which is its last field, may stay on disk. `load` then returns a placeholder there, a
   * `PagedBytes`, which has only the payload's length.
   */
  readonly isPageable: (row: Row) => boolean;
  /** Returns the index from which `load` must return whole rows, given the hard state. */
  readonly residentFrom: (hardState: Row | null) => number;
}

/** @internal */
export interface Paging extends Pick<PagingOptions, "memoryBytes"> {
  /** Reads the rows from `from` to `to` inclusive from disk. A row that is not stored is undefined. */
  read(from: number, to: number): Promise<(Row | undefined)[]>;
  /**
   * Keeps the entries after `index` readable even if a snapshot covers them, unless the disk is short of space or
   * damaged.
   */
  retainAfter(index: number): void;
}

// ---- helpers for the users and the implementations of `Storage` -----------------------------------------------------

/** Wraps a storage and replaces its `write` method. */
export function withWrite(inner: Storage, write: Storage["write"]): Storage {
  return {
    load: () => inner.load(),
    stateSize: () => inner.stateSize(),
    write,
    [Internal.paging]: inner[Internal.paging],
    // Forward the optional `take`, which streams snapshots to disk. Without it, whole snapshots would be held in
    // memory.
    ...(inner.take && { take: inner.take.bind(inner) }),
  };
}

/**
 * Computes the CRC-32 of `bytes`, continuing from `seed`. It is injectable so that tests can show what fails without
 * checksums.
 */
export type Checksum = (bytes: Uint8Array, seed: number) => number;

/** Returns the term or ballot. Both engines store it first in entries, snapshot metadata and the hard state. */
export const termIn = ([term]: Row): number | null => (typeof term === "number" ? term : null);

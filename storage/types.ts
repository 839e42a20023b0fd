import type { SnapshotBlob } from "../runtime/index.js";

/** Plain data (see `encode`), kept as they are: storage looks into no row. */
export type Row = readonly Field[];
export type Field = null | boolean | number | string | Uint8Array | Row;

/** A row as its owner has it, who gives its fields where storage needs them: most are written once and never read here. */
export interface Packed {
  toRow(): Row;
  /** What `sizeOf` says of the row, found without making one. */
  readonly size: number;
}

export const fieldsOf = (row: Row | Packed): Row => ("toRow" in row ? row.toRow() : row);

/** Stands for all rows up to `index`. */
export interface StoredSnapshot {
  readonly index: number;
  /** What its owner must know of it before reading it. */
  readonly about: Row;
  readonly data: SnapshotBlob;
}

/** What a server finds in its storage when it starts. */
export interface StoredState {
  /** Null: none was ever written. */
  readonly head: Row | null;
  readonly snapshot: StoredSnapshot | null;
  /** From the index behind the snapshot on; undefined where there is none. */
  readonly rows: readonly (Row | undefined)[];
}

export const EMPTY: StoredState = { head: null, snapshot: null, rows: [] };

/**
 * One change. A crash may leave the beginning of a large one: the head and the cut, then the first rows. A write with a
 * foreign snapshot happens as a whole or not at all.
 */
export interface StorageWrite {
  /** Replaces the head. */
  readonly head: Row | null;
  /** Replaces the snapshot; rows up to its index go. */
  readonly snapshot: StoredSnapshot | null;
  /**
   * The snapshot came from elsewhere, and the rows do not hold what is in it: the write is done only once the snapshot is
   * durable too. Any other snapshot may still be lost in a crash, with nothing lost by it.
   */
  readonly isForeign: boolean;
  /** Not 0: rows from this index on go. */
  readonly cutFrom: number;
  /** Of `rows`; each takes the place of the one at its index, and undefined leaves that. There may be holes. */
  readonly firstIndex: number;
  readonly rows: readonly (Row | Packed | undefined)[];
}

/** A write that changes nothing, to be filled in. */
export const NO_CHANGE: StorageWrite = {
  head: null,
  snapshot: null,
  isForeign: false,
  cutFrom: 0,
  firstIndex: 0,
  rows: [],
};

/** All that is stored, as one write. */
export function wholeOf({ head, snapshot, rows }: StoredState): StorageWrite {
  return { ...NO_CHANGE, head, snapshot, isForeign: true, firstIndex: (snapshot?.index ?? 0) + 1, rows };
}

/**
 * Where a server keeps what must survive it. Changes are incremental; storage carries them out in the order of the
 * calls, and never reorders their completions.
 */
export interface Storage {
  /** What is stored, asked once before the first write. */
  load(): StoredState;
  /**
   * Makes `write` durable, then calls `done`; also synchronously, from inside the call. With an error the server must
   * stop: after a failed write nobody knows what is on the disk.
   */
  write(write: StorageWrite, done: (error: Error | null) => void): void;
  /** Bytes of head and rows as stored, without the snapshot. */
  stateSize(): number;
  /**
   * Offered where a snapshot need not be in memory: keeps the bytes of one up to `index` as they are made, until a `write`
   * with them names it. A later call, or a restart, forgets them.
   * @throws DiskFullError: nothing is left of it.
   */
  take?(index: number, pieces: AsyncIterable<Uint8Array>): Promise<SnapshotBlob>;
}

/** The same storage, whose writes go by way of `write`. */
export function withWrite(inner: Storage, write: Storage["write"]): Storage {
  return {
    load: () => inner.load(),
    stateSize: () => inner.stateSize(),
    write,
    // Without it whole snapshots are kept in memory.
    ...(inner.take && { take: inner.take.bind(inner) }),
  };
}

/** `crc32` of `bytes`, continued from `seed`. A parameter of the format, so that tests can show what happens without. */
export type Checksum = (bytes: Uint8Array, seed: number) => number;

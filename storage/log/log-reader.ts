// Reads log entries that are no longer in memory (see paging.ts) back from the WAL's segments, for example for a
// follower that lags. It remembers for each entry the extent in which it was last written. An extent is a run of whole
// records, so each read can be checked against their checksums.

import { ChunkedArray } from "../../runtime/index.js";
import { CorruptLogError, isUnreadable } from "../errors.js";
import type { Directory } from "../files.js";
import { segmentName } from "../file-names.js";
import { decodeFrame } from "../format.js";
import { decodeRecord } from "./records.js";
import { readAt } from "../snapshots/snapshot-file.js";
import type { Checksum, Row, StorageWrite } from "../types.js";

/** Adjacent appends share an extent until it has this size, so that small entries are read many at a time. */
const EXTENT_BYTES = 256 << 10;
/**
 * The cache holds its newest extent, whatever its size, and this much besides. A cluster has at most nine voters, so
 * that is an extent for each follower, with room to spare.
 */
const CACHE_BYTES = 10 * EXTENT_BYTES;
/** The cache charges each extent at least this many bytes, which bounds the number of cached extents. */
const MIN_CACHED_BYTES = EXTENT_BYTES / 4;

/** The records of a segment from offset `start` up to `end`. */
export interface Extent {
  /** The segment's number. Its `salt` seeds the checksums of its records. */
  readonly sequence: number;
  readonly salt: number;
  readonly start: number;
  end: number;
}

/**
 * The entries (rows) of an extent by log index, as they were read up to offset `end`. The extent may have grown since.
 */
interface Loaded {
  readonly extent: Extent;
  readonly end: number;
  readonly entries: ReadonlyMap<number, Row>;
}

export class LogReader {
  readonly #directory: Directory;
  readonly #checksum: Checksum;
  /** The extent of each entry, by log index. Its `base` is the last index that has been compacted. */
  readonly #extents: ChunkedArray<Extent>;
  #newest: Extent | null = null;
  /**
   * An LRU cache, newest first, of the extents in which recent reads stopped. The next read for each lagging follower
   * continues there.
   */
  #cache: Loaded[] = [];

  constructor(directory: Directory, checksum: Checksum, snapshotIndex: number) {
    this.#directory = directory;
    this.#checksum = checksum;
    this.#extents = new ChunkedArray(snapshotIndex);
  }

  /** Records where the entries of `writes` lie on disk: in the records that have just been `appended`. */
  note(appended: Extent, writes: readonly StorageWrite[]): void {
    const extent = this.#mergeIntoNewest(appended);

    // A snapshot from another server (`isInstalled`) replaces the entries that it covers.
    for (const { snapshot, isInstalled } of writes) {
      if (isInstalled && snapshot !== null) this.forget(snapshot.index);
    }

    for (const { firstIndex, entries: rows } of writes) {
      // Skip the entries up to `base`, which have been compacted.
      for (let i = Math.max(0, this.#extents.base + 1 - firstIndex); i < rows.length; i++) {
        if (rows[i] !== undefined) this.#extents.set(firstIndex + i, extent);
      }
    }
  }

  /** Extends the newest extent if it is small and `appended` follows it. Returns the extent that holds `appended`. */
  #mergeIntoNewest(appended: Extent): Extent {
    const newest = this.#newest;
    const isAdjacent = newest !== null && newest.sequence === appended.sequence && newest.end === appended.start;
    if (isAdjacent && newest.end - newest.start < EXTENT_BYTES) {
      newest.end = appended.end;
      return newest;
    }
    this.#newest = appended;
    return appended;
  }

  /** Forgets the entries up to `index`. Call it before their segments are removed. */
  forget(index: number): void {
    if (index <= this.#extents.base) return;
    this.#extents.drop(index);
    this.#cache = [];
  }

  /**
   * Returns the stored rows from `from` to `to` inclusive. One that is not stored, or has been compacted, is undefined.
   * @throws CorruptLogError, which is also noted as damage; DiskFullError if the process is out of files; the disk's
   * own error
   */
  async read(from: number, to: number): Promise<(Row | undefined)[]> {
    const rows: (Row | undefined)[] = [];
    let loaded: Loaded | undefined;
    for (let index = from; index <= to; index++) {
      const extent = this.#extents.at(index);
      if (extent === undefined) {
        rows.push(undefined);
        continue;
      }

      // Consecutive entries usually share an extent. Load again only if this entry lies in another extent than the
      // previous one, or if the extent has grown since it was loaded.
      if (loaded?.extent !== extent || loaded.end !== extent.end) {
        const { end } = extent;
        const cached = this.#cache.find((each) => each.extent === extent && each.end === end);
        loaded = cached ?? { extent, end, entries: await this.#load(extent, index) };
      }
      rows.push(loaded.entries.get(index));
    }
    if (loaded !== undefined) this.#remember(loaded);
    return rows;
  }

  /** Puts an extent first in the cache, and keeps the older ones until their total exceeds `CACHE_BYTES`. */
  #remember(newest: Loaded): void {
    const kept = [newest];
    let bytes = 0;
    for (const older of this.#cache) {
      if (older.extent === newest.extent) continue;
      bytes += Math.max(older.end - older.extent.start, MIN_CACHED_BYTES);
      if (bytes <= CACHE_BYTES) kept.push(older);
    }
    this.#cache = kept;
  }

  async #load(extent: Extent, index: number): Promise<Map<number, Row>> {
    const name = segmentName(extent.sequence);
    const path = this.#directory.pathOf(name);
    try {
      return await this.#decode(path, extent);
    } catch (error) {
      // Compaction may have removed the segment meanwhile.
      if (index <= this.#extents.base) return new Map();
      const { code } = error as NodeJS.ErrnoException;
      const isLost = isUnreadable(error) || code === "ENOENT";
      const problem = isLost ? new CorruptLogError(path, extent.start, `it cannot be read (${code})`) : error;
      if (problem instanceof CorruptLogError) this.#directory.noteDamage(name, problem);
      throw problem;
    }
  }

  async #decode(path: string, { salt, start, end }: Extent): Promise<Map<number, Row>> {
    const file = await this.#directory.retryable(() => this.#directory.disk.open(path, "read"));
    const bytes = await readAt(file, start, end - start).finally(() => file.close());
    const found = new Map<number, Row>();
    for (let at = 0; at < end - start;) {
      const frame = decodeFrame(bytes, at, salt, this.#checksum, start);
      if (typeof frame === "string") throw new CorruptLogError(path, start + at, frame);
      // A revocation decodes to null, and has no entries.
      const changes = decodeRecord(frame.payload)?.changes ?? [];
      for (const { firstIndex, entries: rows } of changes) {
        for (const [i, row] of rows.entries()) found.set(firstIndex + i, row as Row);
      }
      at = frame.end;
    }
    return found;
  }
}

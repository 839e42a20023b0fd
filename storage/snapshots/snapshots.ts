// Writes, verifies and removes the snapshot files beside a log. A snapshot is streamed to a temporary file, from this
// server's state machine (`take`) or from another server (`receive`). `save` then commits it with a rename.
//
// The layout of a snapshot file:
//
//   header | data | frame: [metadata, checksum of the data] | length of the frame (4 bytes)
//
// The frame is a trailer because the data is streamed to disk before its length is known.
//
// A file is pinned while a reader on this server needs it, such as a state machine that restores itself from it. A
// pinned file stays open, even if a newer snapshot supersedes it. The reader unpins it with `SnapshotBlob.release`.
//
// The temporary file of an interrupted transfer is removed by the next transfer, a later snapshot or the next start.

import { assert, SnapshotBlob, decode, encode, type DiskFile } from "../../runtime/index.js";
import { CorruptLogError } from "../errors.js";
import { NewFile, CHUNK_BYTES, type Directory } from "../files.js";
import { snapshotName } from "../file-names.js";
import { checksum, decodeFrame, decodeHeader, encodeFrames, encodeHeader, HEADER_BYTES } from "../format.js";
import type { IncomingChunk } from "../paging.js";
import { BlockChecksums, DataFile, readAt } from "./snapshot-file.js";
import type { Row, StoredSnapshot } from "../types.js";

/**
 * The trailer is encoded like a frame of the log (../format.ts). Such a frame depends on its position, its segment's
 * durable length and a salt. A snapshot needs none of these, so they are 0.
 */
const TRAILER_LOCATION = { position: 0, syncedEnd: 0, salt: 0 };
const LENGTH_BYTES = 4;

/** A snapshot whose data is in a temporary file, still without its trailer and final name. */
class NewSnapshot {
  readonly index: number;
  readonly file: DataFile;
  readonly checksums = new BlockChecksums();
  /** The blob by which `save` finds this file. */
  data: SnapshotBlob | null = null;
  readonly #out: NewFile;
  #hasTrailer = false;

  private constructor(path: string, out: NewFile, index: number) {
    this.index = index;
    this.#out = out;
    this.file = new DataFile(path, out.file, this.checksums);
  }

  /**
   * Creates the file with the data in `chunks`. `mark` is added to its temporary name, to keep that name
   * unique. @throws DiskFullError after removing the file.
   */
  static async write(
    directory: Directory,
    index: number,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    mark = "",
  ): Promise<NewSnapshot> {
    const out = await NewFile.begin(directory, snapshotName(index), mark);
    const created = new NewSnapshot(directory.pathOf(snapshotName(index)), out, index);
    try {
      await out.append(encodeHeader("snapshot", index, TRAILER_LOCATION.salt));
      for await (const chunk of chunks) await created.append(chunk);
      return created;
    } catch (error) {
      await created.abandon();
      throw error;
    }
  }

  async append(chunk: Uint8Array): Promise<void> {
    await this.#out.append(chunk);
    this.checksums.add(chunk);
  }

  /**
   * Appends the trailer with the engine's metadata (`metadata`), then syncs and renames the
   * file. @throws DiskFullError; retry later.
   */
  async finish(metadata: Row): Promise<void> {
    if (!this.#hasTrailer) {
      const frame = encodeFrames([encode([metadata, this.checksums.total])], TRAILER_LOCATION, checksum);
      const end = Buffer.alloc(LENGTH_BYTES);
      end.writeUInt32LE(frame.length);
      await this.#out.append(Buffer.concat([frame, end]));
    }
    this.#hasTrailer = true;
    await this.#out.finish();
  }

  async abandon(): Promise<void> {
    this.file.isOpen = false;
    await this.#out.abandon();
  }
}

/** Manages a directory's snapshots: the newest, those being written, and older ones still being sent to a follower. */
export class Snapshots {
  /** Awaited before each save. The node uses it to record durably from which replicas its state was copied. */
  beforeSave: (() => Promise<void>) | undefined;
  newest: StoredSnapshot | null;
  readonly #directory: Directory;
  /** The files open for reading, newest last. Older ones may already be unlinked. */
  #files: DataFile[];
  /** The snapshots that `take` or `receive` has streamed to temporary files, and that `save` has not committed yet. */
  #uncommitted: NewSnapshot[] = [];
  /** The temporary snapshot that `receive` writes, and whether it is doing so now. */
  #incoming: NewSnapshot | null = null;
  #isReceiving = false;
  /**
   * The snapshots whose first chunk `receive` has seen. After a full disk, the same chunk is passed again, which must
   * not restart the transfer.
   */
  readonly #begun = new WeakSet<SnapshotBlob>();
  /** The temporary snapshots that will never be saved, and only hold data that are too large for memory. */
  readonly #scratch = new WeakSet<NewSnapshot>();
  /** Counts the calls of `take`, to give each temporary file its own name. */
  #takeCount = 0;
  /** The file names of superseded snapshots that have yet to be removed. */
  #namesToRemove: string[] = [];

  constructor(directory: Directory, found: FoundSnapshot | null) {
    this.#directory = directory;
    this.newest = found?.snapshot ?? null;
    this.#files = found === null ? [] : [found.file];
    if (found !== null) this.#reportDamageOf(found.file, found.snapshot.index);
  }

  /** Reports the damage that a read of a saved snapshot finds. */
  #reportDamageOf(file: DataFile, index: number): void {
    file.onDamage = (damage) => {
      if (index === this.newest?.index) {
        this.#directory.noteDamage(snapshotName(index), damage);
      } else {
        // Closing a superseded snapshot makes its transfer begin again with the newest one.
        file.close().catch(() => {});
      }
    };
  }

  /**
   * Streams a snapshot to a temporary file for `save` to commit.
   *
   * With `isScratch`, the file only holds data that are too large for memory, such as the copy of the state from which
   * a replica is rebuilt. It is never saved, and stays pinned until its reader releases it. The next `take` then
   * removes it.
   * @throws DiskFullError after removing the file.
   */
  async take(index: number, chunks: AsyncIterable<Uint8Array>, isScratch = false): Promise<SnapshotBlob> {
    const isSpent = (each: NewSnapshot): boolean => this.#scratch.has(each) && !each.file.isPinned;
    if (this.#uncommitted.some(isSpent)) await this.#discard(isSpent);

    this.#takeCount++;
    const taken = await NewSnapshot.write(this.#directory, index, chunks, `-${this.#takeCount}`);
    const data = SnapshotBlob.inFile(taken.file, taken.checksums.length);
    taken.data = data;
    data.checksum = taken.checksums.total;
    if (isScratch) {
      this.#scratch.add(taken);
      data.pin();
    }

    // If a snapshot from another server was installed meanwhile and reaches as far, this one will never be saved. Its
    // file is removed, which the caller can tell from the blob's `isGone`.
    if (index <= (this.newest?.index ?? 0)) {
      await taken.abandon();
    } else {
      this.#uncommitted.push(taken);
    }
    return data;
  }

  /**
   * Appends a chunk of another server's snapshot to a temporary file for `save` to commit. A first chunk cancels the
   * previous transfer.
   * @throws DiskFullError after removing the file. The later chunks of that snapshot are ignored.
   */
  async receive({ index, data, offset, bytes }: IncomingChunk): Promise<void> {
    this.#isReceiving = true;
    try {
      if (!this.#begun.has(data)) {
        this.#begun.add(data);
        await this.#discardIncoming();

        const empty = await NewSnapshot.write(this.#directory, index, []);
        empty.data = data;
        this.#incoming = empty;
        this.#uncommitted.push(empty);
        data.movedTo(empty.file);
      }

      // Ignore a chunk if its transfer was cancelled, if its file was removed (`isGone`), or if it is not the next
      // chunk. The last happens when a group commit is repeated after a full disk.
      const incoming = this.#incoming;
      if (incoming?.data === data && !data.isGone && offset === incoming.checksums.length) await incoming.append(bytes);
    } catch (error) {
      await this.#discardIncoming();
      throw error;
    } finally {
      this.#isReceiving = false;
    }
  }

  async #discardIncoming(): Promise<void> {
    const incoming = this.#incoming;
    this.#incoming = null;
    // A pinned snapshot has arrived completely, and is about to be saved.
    await this.#discard((each) => each === incoming && !each.file.isPinned);
  }

  /**
   * Saves a snapshot atomically and durably. @throws DiskFullError; retry later. Any other error means that the disk
   * failed.
   */
  async save(snapshot: StoredSnapshot): Promise<void> {
    if (this.beforeSave !== undefined) await this.beforeSave();
    const { index, metadata, data } = snapshot;

    // Use the temporary file that `take` or `receive` has written. A snapshot that is only in memory gets one now.
    const streamed = this.#uncommitted.find((each) => each.data === data);
    const newSnapshot = streamed ?? (await NewSnapshot.write(this.#directory, index, chunksOf(data)));
    // A new transfer discards `#incoming`, and must not discard the file that is being saved. The file's pin would not
    // prevent that, because the state machine may release it at any moment.
    if (newSnapshot === this.#incoming) this.#incoming = null;

    try {
      // A snapshot from another server may have waited in memory since its checksum was verified, so compare again. A
      // blob without a checksum adopts the file's, and so passes.
      data.checksum ??= newSnapshot.checksums.total;
      const isIntact = data.checksum === newSnapshot.checksums.total;
      assert(isIntact, "a snapshot has changed in memory before it was stored; check this machine's memory");
      await newSnapshot.finish(metadata);
    } catch (error) {
      if (streamed === undefined) await newSnapshot.abandon();
      throw error;
    }

    // The snapshot is durable, and becomes the newest.
    if (streamed === undefined) data.movedTo(newSnapshot.file);
    if (this.newest !== null) this.#namesToRemove.push(snapshotName(this.newest.index));
    this.newest = snapshot;
    this.#reportDamageOf(newSnapshot.file, index);
    this.#uncommitted = this.#uncommitted.filter((each) => each !== streamed);

    // The temporary snapshots up to this index can no longer be saved. Remove those that are not in use.
    const isInUse = (each: NewSnapshot): boolean =>
      each.file.isPinned || (each === this.#incoming && this.#isReceiving);
    await this.#discard((each) => each.index <= index && !isInUse(each));

    // Close the files of the superseded snapshots, unless they are still needed.
    const superseded = this.#files;
    this.#files = [newSnapshot.file];
    for (const old of superseded) {
      // A file that was read for a follower since the previous save stays open, so that the transfer can finish. Its
      // flag is cleared below, so the next save closes it unless it is read again.
      if (old.wasRead || old.isPinned) {
        this.#files.unshift(old);
      } else {
        await old.close();
      }
      old.wasRead = false;
    }
  }

  /**
   * Closes the superseded snapshots that are open only for followers, whose transfers then begin again with the newest.
   */
  async closeSuperseded(): Promise<void> {
    const superseded = this.#files.slice(0, -1).filter(({ isPinned }) => !isPinned);
    this.#files = this.#files.filter((file) => !superseded.includes(file));
    for (const file of superseded) await file.close();
  }

  /** Removes the temporary snapshots that `isObsolete` selects. */
  async #discard(isObsolete: (each: NewSnapshot) => boolean): Promise<void> {
    const obsolete = this.#uncommitted.filter(isObsolete);
    this.#uncommitted = this.#uncommitted.filter((each) => !obsolete.includes(each));
    for (const each of obsolete) await each.abandon();
  }

  /** Removes the files of superseded snapshots. @throws DiskFullError if some remain; retry later. */
  async removeOld(): Promise<void> {
    while (this.#namesToRemove.length > 0) {
      await this.#directory.remove(this.#namesToRemove.slice(0, 1));
      this.#namesToRemove.shift();
    }
  }

  async close(): Promise<void> {
    await this.#discard(() => true);
    for (const file of this.#files) await file.close();
  }
}

async function* chunksOf(data: SnapshotBlob): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < data.length; at += CHUNK_BYTES) yield data.read(at, CHUNK_BYTES);
}

export interface FoundSnapshot {
  readonly snapshot: StoredSnapshot;
  readonly file: DataFile;
}

/**
 * Opens a snapshot and verifies its checksums. If the file has at most `memoryBytes`, the data is also loaded into
 * memory. Otherwise it stays on disk, and the file is pinned. The blob's `release` frees the memory or unpins the file.
 * @throws CorruptLogError, FormatTooNewError
 */
export async function openSnapshot(
  directory: Directory,
  index: number,
  memoryBytes = Infinity,
): Promise<FoundSnapshot> {
  const path = directory.pathOf(snapshotName(index));
  const file = await directory.disk.open(path, "read");
  try {
    const staysOnDisk = memoryBytes < Infinity && (await file.size()) > memoryBytes;
    const chunks: Uint8Array[] = [];
    const { metadata, checksums } = await checkSnapshot(path, file, index, (chunk) => {
      if (!staysOnDisk) chunks.push(chunk);
    });

    const data = new SnapshotBlob(staysOnDisk ? null : chunks, checksums.length);
    data.checksum = checksums.total;
    const dataFile = new DataFile(path, file, checksums);
    data.movedTo(dataFile);
    if (staysOnDisk) data.pin();
    return { snapshot: { index, metadata, data }, file: dataFile };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * Reads a whole snapshot file, and passes its data to `onChunk`. The data are known to be right only once this has
 * resolved.
 * @throws CorruptLogError, FormatTooNewError
 */
export async function checkSnapshot(
  path: string,
  file: DiskFile,
  index: number,
  onChunk: (chunk: Uint8Array) => void | Promise<void>,
): Promise<{ metadata: Row; checksums: BlockChecksums }> {
  const read = (position: number, length: number): Promise<Buffer> => readAt(file, position, length);
  const size = await file.size();
  decodeHeader("snapshot", path, await read(0, HEADER_BYTES), index);

  // Find the trailer from the end of the file, whose last bytes give the frame's length.
  const frameEnd = size - LENGTH_BYTES;
  const invalidTrailer = (): CorruptLogError => new CorruptLogError(path, size, "its trailer is invalid");
  if (frameEnd < HEADER_BYTES) throw invalidTrailer();
  const frameLength = (await read(frameEnd, LENGTH_BYTES)).readUInt32LE();
  const dataEnd = frameEnd - frameLength;
  if (dataEnd < HEADER_BYTES) throw invalidTrailer();

  const frame = decodeFrame(
    await read(dataEnd, frameLength),
    TRAILER_LOCATION.position,
    TRAILER_LOCATION.salt,
    checksum,
  );
  if (typeof frame === "string") throw new CorruptLogError(path, dataEnd, frame);
  const [metadata, expected] = decode(frame.payload) as [Row, number];

  const checksums = new BlockChecksums();
  for (let at = HEADER_BYTES; at < dataEnd; at += CHUNK_BYTES) {
    const chunk = await file.read(at, Math.min(CHUNK_BYTES, dataEnd - at));
    checksums.add(chunk);
    await onChunk(chunk);
  }
  if (checksums.total !== expected) {
    throw new CorruptLogError(path, HEADER_BYTES, "the checksum of its data does not match");
  }
  return { metadata, checksums };
}

/** Saves a snapshot durably and closes its file. @throws DiskFullError, or the disk's own error. */
export async function writeSnapshot(directory: Directory, snapshot: StoredSnapshot): Promise<void> {
  const snapshots = new Snapshots(directory, null);
  await snapshots.save(snapshot);
  await snapshots.close();
}

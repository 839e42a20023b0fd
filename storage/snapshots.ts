import { assert, SnapshotBlob, decode, encode, type DiskFile } from "../runtime/index.js";
import { CorruptLogError } from "./errors.js";
import { NewFile, CHUNK_BYTES, type Directory } from "./files.js";
import {
  checksum,
  decodeFrame,
  decodeHeader,
  encodeFrames,
  encodeHeader,
  HEADER_BYTES,
  snapshotName,
} from "./format.js";
import { BlockChecksums, DataFile, readAt } from "./snapshot-file.js";
import type { Row, StoredSnapshot } from "./types.js";

// The layout of a snapshot file:
//
//   header | data | frame: [metadata, checksum of the data] | length of the frame 4
//
// The frame is a trailer because the data is streamed to disk before its length is known.

const TRAILER_LOCATION = { position: 0, syncedEnd: 0, salt: 0 };
const LENGTH_BYTES = 4;

/** A snapshot whose data is in a temporary file, still without its trailer and final name. */
class NewSnapshot {
  readonly index: number;
  readonly data: SnapshotBlob;
  readonly file: DataFile;
  readonly #out: NewFile;
  readonly #crc: number;
  #hasTrailer = false;

  constructor(path: string, out: NewFile, index: number, checksums: BlockChecksums) {
    this.index = index;
    this.#out = out;
    this.#crc = checksums.total;
    this.file = new DataFile(path, out.file, checksums);
    this.data = SnapshotBlob.inFile(this.file, checksums.length);
    this.data.checksum = checksums.total;
  }

  /** Appends the trailer, then syncs and renames the file. @throws DiskFullError; retry later. */
  async finish(about: Row): Promise<void> {
    if (!this.#hasTrailer) {
      const frame = encodeFrames([encode([about, this.#crc])], TRAILER_LOCATION, checksum);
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
  newest: StoredSnapshot | null;
  readonly #directory: Directory;
  /** The files open for reading, newest last. Older ones may already be unlinked. */
  #files: DataFile[];
  /** Snapshots that `take` has streamed to temporary files, and that `save` has not committed yet. */
  #taken: NewSnapshot[] = [];
  #count = 0;
  /** The file names of superseded snapshots that have yet to be removed. */
  #old: string[] = [];

  constructor(directory: Directory, found: FoundSnapshot | null) {
    this.#directory = directory;
    this.newest = found?.snapshot ?? null;
    this.#files = found === null ? [] : [found.file];
    if (found !== null) this.#watch(found.file, found.snapshot.index);
  }

  /** Reports the damage that a read of a saved snapshot finds. */
  #watch(file: DataFile, index: number): void {
    file.onDamage = (damage) => {
      if (index === this.newest?.index) this.#directory.noteDamage(snapshotName(index), damage);
      // Closing a superseded snapshot makes its transfer begin again with the newest one.
      else file.close().catch(() => {});
    };
  }

  /** Streams a snapshot to a temporary file for `save` to commit. @throws DiskFullError after removing the file. */
  async take(index: number, chunks: AsyncIterable<Uint8Array>): Promise<SnapshotBlob> {
    const taken = await receive(this.#directory, index, chunks, `-${++this.#count}`);
    // A snapshot from another server was installed meanwhile, so this one will never be saved.
    if (index <= (this.newest?.index ?? 0)) await taken.abandon();
    else this.#taken.push(taken);
    return taken.data;
  }

  /** Saves a snapshot atomically and durably. @throws DiskFullError; retry later. Any other error means that the disk failed. */
  async save(snapshot: StoredSnapshot): Promise<void> {
    const { index, about, data } = snapshot;
    const taken = this.#taken.find((one) => one.data === data);
    const file = taken ?? (await receive(this.#directory, index, chunksOf(data), ""));
    try {
      // A snapshot from another server has waited in memory since its checksum was verified.
      const isIntact = (data.checksum ??= file.data.checksum) === file.data.checksum;
      assert(isIntact, "a snapshot has changed in memory before it was stored; check this machine's memory");
      await file.finish(about);
    } catch (error) {
      if (taken === undefined) await file.abandon();
      throw error;
    }
    if (taken === undefined) data.movedTo(file.file);
    if (this.newest !== null) this.#old.push(snapshotName(this.newest.index));
    this.newest = snapshot;
    this.#watch(file.file, index);
    await this.#discardTaken(index, taken);
    const before = this.#files;
    this.#files = [file.file];
    for (const old of before) {
      // Keep a recently read snapshot open, so that a follower that is catching up can finish its transfer.
      if (old.wasRead) this.#files.unshift(old);
      else await old.close();
      old.wasRead = false;
    }
  }

  /** Discards the temporary snapshots up to `index`, except for `saved`. None of them can be saved any more. */
  async #discardTaken(index: number, saved?: NewSnapshot): Promise<void> {
    const passed = this.#taken.filter((one) => one.index <= index);
    this.#taken = this.#taken.filter((one) => one.index > index);
    for (const one of passed) if (one !== saved) await one.abandon();
  }

  /** Removes the files of superseded snapshots. @throws DiskFullError if some remain; retry later. */
  async removeOld(): Promise<void> {
    while (this.#old.length > 0) {
      await this.#directory.remove(this.#old.slice(0, 1));
      this.#old.shift();
    }
  }

  async close(): Promise<void> {
    await this.#discardTaken(Infinity);
    for (const file of this.#files) await file.close();
  }
}

async function receive(
  directory: Directory,
  index: number,
  chunks: AsyncIterable<Uint8Array>,
  mark: string,
): Promise<NewSnapshot> {
  const file = await NewFile.begin(directory, snapshotName(index), mark);
  try {
    await file.append(encodeHeader("snapshot", index, TRAILER_LOCATION.salt));
    const checksums = new BlockChecksums();
    for await (const chunk of chunks) {
      await file.append(chunk);
      checksums.add(chunk);
    }
    return new NewSnapshot(directory.pathOf(snapshotName(index)), file, index, checksums);
  } catch (error) {
    await file.abandon();
    throw error;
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
 * Opens a snapshot and verifies its checksums. Its data also stays in memory until the owner releases it.
 * @throws CorruptLogError, FormatTooNewError
 */
export async function openSnapshot(directory: Directory, index: number): Promise<FoundSnapshot> {
  const path = directory.pathOf(snapshotName(index));
  const file = await directory.disk.open(path, "read");
  try {
    const parts: Uint8Array[] = [];
    const { about, checksums } = await checkSnapshot(path, file, index, (chunk) => void parts.push(chunk));
    const data = new SnapshotBlob(parts);
    data.checksum = checksums.total;
    const dataFile = new DataFile(path, file, checksums);
    data.movedTo(dataFile);
    return { snapshot: { index, about, data }, file: dataFile };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * Reads a whole snapshot file, and passes its data to `onChunk`. The data are known to be right only once this has resolved.
 * @throws CorruptLogError, FormatTooNewError
 */
export async function checkSnapshot(
  path: string,
  file: DiskFile,
  index: number,
  onChunk: (chunk: Uint8Array) => void | Promise<void>,
): Promise<{ about: Row; checksums: BlockChecksums }> {
  const read = (position: number, length: number): Promise<Buffer> => readAt(file, position, length);
  const size = await file.size();
  decodeHeader("snapshot", path, await read(0, HEADER_BYTES), index);
  const frameEnd = size - LENGTH_BYTES;
  const end = frameEnd - (frameEnd < HEADER_BYTES ? 0 : (await read(frameEnd, LENGTH_BYTES)).readUInt32LE());
  if (end < HEADER_BYTES) throw new CorruptLogError(path, size, "its trailer is invalid");
  const frame = decodeFrame(
    await read(end, frameEnd - end),
    TRAILER_LOCATION.position,
    TRAILER_LOCATION.salt,
    checksum,
  );
  if (typeof frame === "string") throw new CorruptLogError(path, end, frame);
  const [about, expected] = decode(frame.payload) as [Row, number];
  const checksums = new BlockChecksums();
  for (let at = HEADER_BYTES; at < end; at += CHUNK_BYTES) {
    const chunk = await file.read(at, Math.min(CHUNK_BYTES, end - at));
    checksums.add(chunk);
    await onChunk(chunk);
  }
  if (checksums.total !== expected)
    throw new CorruptLogError(path, HEADER_BYTES, "the checksum of its data does not match");
  return { about, checksums };
}

/** Saves a snapshot durably and closes its file. @throws DiskFullError, or the disk's own error. */
export async function writeSnapshot(directory: Directory, snapshot: StoredSnapshot): Promise<void> {
  const snapshots = new Snapshots(directory, null);
  await snapshots.save(snapshot);
  await snapshots.close();
}

// Verified reads of a snapshot file. The file has one checksum for all its data, which only a read of the whole file
// can check. So the running checksum is kept in memory after each block, while the file is written or first read. Every
// later read is checked against those, so bytes that the disk has changed never reach a follower, whichever release the
// follower runs.
//
// If a block is damaged, the leader takes a new snapshot.

import type { BlobFile, DiskFile } from "../../runtime/index.js";
import { CorruptLogError, StorageClosedError } from "../errors.js";
import { checksum, HEADER_BYTES } from "../format.js";

/** This is the default size of a snapshot chunk, so sending one reads one block. */
const BLOCK_BYTES = 64 * 1024;

/** Reads `length` bytes at `position`, or fewer at the end of the file. */
export async function readAt(file: DiskFile, position: number, length: number): Promise<Buffer> {
  const bytes = await file.read(position, length);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** The running CRC-32 of a stream of bytes, at the end of each of its blocks. */
export class BlockChecksums {
  length = 0;
  /** The checksum of all bytes so far. */
  total = 0;
  readonly #ends: number[] = [];

  add(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const piece = bytes.subarray(at, at + BLOCK_BYTES - (this.length % BLOCK_BYTES));
      this.total = checksum(piece, this.total);
      this.#ends[Math.floor(this.length / BLOCK_BYTES)] = this.total;
      this.length += piece.length;
      at += piece.length;
    }
  }

  /** Whether `bytes` are those from `start` to `end`. Both must be block boundaries, or the end of the stream. */
  matches(bytes: Uint8Array, start: number, end: number): boolean {
    const upTo = (offset: number): number => this.#ends[Math.ceil(offset / BLOCK_BYTES) - 1] ?? 0;
    return bytes.length === end - start && checksum(bytes, upTo(start)) === upTo(end);
  }
}

/** Reads the data section of a snapshot file. */
export class DataFile implements BlobFile {
  isOpen = true;
  /** Whether the file has been read for a follower since the last snapshot was saved. */
  wasRead = false;
  /** Whether a reader on this server still needs the file, which must then stay open. */
  isPinned = false;
  /** Called by each read that finds wrong bytes. */
  onDamage: (error: CorruptLogError) => void = () => {};
  readonly #path: string;
  readonly #file: DiskFile;
  readonly #checksums: BlockChecksums;

  constructor(path: string, file: DiskFile, checksums: BlockChecksums) {
    this.#path = path;
    this.#file = file;
    this.#checksums = checksums;
  }

  /** @throws CorruptLogError if the bytes differ from those that were written; StorageClosedError */
  async read(offset: number, length: number): Promise<Uint8Array> {
    // The descriptor of a closed file may already belong to another.
    if (!this.isOpen) throw new StorageClosedError(this.#path);
    this.wasRead ||= !this.isPinned;
    if (length <= 0) return new Uint8Array(0);
    const start = offset - (offset % BLOCK_BYTES);
    const end = Math.min(Math.ceil((offset + length) / BLOCK_BYTES) * BLOCK_BYTES, this.#checksums.length);
    const bytes = await this.#file.read(HEADER_BYTES + start, end - start).catch((cause: unknown) => {
      if ((cause as NodeJS.ErrnoException).code !== "EIO") throw cause;
      return this.#refuse(start, "a block cannot be read (EIO)");
    });
    if (!this.#checksums.matches(bytes, start, end)) this.#refuse(start, "the checksum of a block does not match");
    return bytes.subarray(offset - start, offset - start + length);
  }

  #refuse(offset: number, reason: string): never {
    // A read that was in flight when the file was closed says nothing about the disk.
    if (!this.isOpen) throw new StorageClosedError(this.#path);
    const error = new CorruptLogError(this.#path, HEADER_BYTES + offset, reason);
    this.onDamage(error);
    throw error;
  }

  async close(): Promise<void> {
    if (!this.isOpen) return;
    this.isOpen = false;
    await this.#file.close();
  }
}

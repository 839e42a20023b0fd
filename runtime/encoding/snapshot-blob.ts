import { bisect } from "../collections/bisect.js";
import { bytesIn, concatBytes } from "./bytes.js";
import { assert } from "../errors.js";

/** The file that backs a `SnapshotBlob`. */
export interface BlobFile {
  /** False once the file has been closed and cannot be read any more. */
  readonly isOpen: boolean;
  read(offset: number, length: number): Promise<Uint8Array>;
}

interface PinnableFile extends BlobFile {
  /** While it is true, storage keeps the file open even if a newer snapshot supersedes it. */
  isPinned?: boolean;
}

/**
 * An immutable byte sequence that may be too large to hold twice, such as a snapshot. It lives in memory, in a file, or
 * temporarily in both.
 */
export class SnapshotBlob {
  readonly length: number;
  #checksum: number | undefined;
  /** The bytes in memory, or null if they are only in the file. */
  #chunks: readonly Uint8Array[] | null;
  /** The offset at which each chunk begins, computed on first use. */
  #starts: readonly number[] = [];
  #file: PinnableFile | null = null;
  #isReleased = false;

  /**
   * The blob is the concatenation of `chunks`, whose boundaries have no meaning. Pass null if it is in a file: see
   * `movedTo`.
   */
  constructor(chunks: readonly Uint8Array[] | null, length = bytesIn(chunks ?? [])) {
    this.length = length;
    this.#chunks = chunks;
  }

  /** @internal */
  static inFile(file: BlobFile, length: number): SnapshotBlob {
    const blob = new SnapshotBlob(null, length);
    blob.movedTo(file);
    return blob;
  }

  /** The CRC-32 that was computed when the bytes were produced, if there is one. */
  get checksum(): number | undefined {
    return this.#checksum;
  }

  set checksum(checksum: number | undefined) {
    this.#checksum = checksum;
  }

  /** The `chunks` that were passed to the constructor. @throws InvariantError if the bytes are only in a file. */
  get parts(): readonly Uint8Array[] {
    assert(this.#chunks !== null, "this blob is not in memory; use read() to get its bytes from the file");
    return this.#chunks;
  }

  /** @internal */
  get isInMemory(): boolean {
    return this.#chunks !== null;
  }

  /**
   * Whether the bytes are unavailable: not in memory, and their file is closed. The reader must switch to the newer
   * snapshot.
   */
  get isGone(): boolean {
    return this.#chunks === null && this.#file?.isOpen !== true;
  }

  /**
   * Returns up to `length` bytes at `offset`, which the caller must not modify, or null if they are only in the file.
   */
  at(offset: number, length: number): Uint8Array | null {
    const chunks = this.#chunks;
    if (chunks === null) return null;
    const end = Math.min(offset + length, this.length);
    const slices: Uint8Array[] = [];
    for (let i = this.#chunkAt(offset); i < chunks.length && (this.#starts[i] as number) < end; i++) {
      const start = this.#starts[i] as number;
      slices.push((chunks[i] as Uint8Array).subarray(Math.max(0, offset - start), end - start));
    }
    return slices.length === 1 ? (slices[0] as Uint8Array) : concatBytes(slices);
  }

  /** Like `at`, but reads from the file if the bytes are not in memory. */
  read(offset: number, length: number): Uint8Array | Promise<Uint8Array> {
    const found = this.at(offset, length);
    if (found !== null) return found;
    return (this.#file as BlobFile).read(offset, Math.min(length, this.length - offset));
  }

  /**
   * @internal Storage calls this once `file` holds the bytes. It drops them from memory if `release` has been called.
   */
  movedTo(file: BlobFile): void {
    this.#file = file;
    if (this.#isReleased) this.#chunks = null;
  }

  /** @internal Keeps the file readable until `release`, for a restore that streams from it. */
  pin(): this {
    if (this.#file !== null) this.#file.isPinned = true;
    return this;
  }

  /**
   * Says that the holder has finished with the blob. The bytes then leave memory as soon as a file holds them, and
   * storage may close that file once a newer snapshot supersedes it.
   */
  release(): void {
    this.#isReleased = true;
    if (this.#file === null) return;
    this.#chunks = null;
    this.#file.isPinned = false;
  }

  /** Returns the index of the chunk that holds the byte at `offset`, by binary search. */
  #chunkAt(offset: number): number {
    const chunks = this.#chunks as readonly Uint8Array[];
    if (this.#starts.length < chunks.length) this.#starts = startsOf(chunks);

    // Find the first chunk that starts after `offset`, which cannot be chunk 0. The chunk before it holds the byte.
    return bisect(1, chunks.length, (at) => (this.#starts[at] as number) > offset) - 1;
  }
}

function startsOf(chunks: readonly Uint8Array[]): number[] {
  const starts: number[] = [];
  let offset = 0;
  for (const chunk of chunks) {
    starts.push(offset);
    offset += chunk.length;
  }
  return starts;
}

import { bytesIn, concatBytes } from "./bytes.js";
import { assert } from "./errors.js";

/** The file that backs a `SnapshotBlob`. */
export interface BlobFile {
  /** False once the file has been closed and cannot be read any more. */
  readonly isOpen: boolean;
  read(offset: number, length: number): Promise<Uint8Array>;
}

/**
 * An immutable byte sequence that may be too large to hold twice, such as a snapshot. It lives in memory, in a file, or
 * temporarily in both.
 */
export class SnapshotBlob {
  readonly length: number;
  #parts: readonly Uint8Array[] | null;
  /** The offset at which each chunk begins, computed on first use. */
  #starts: readonly number[] = [];
  #file: BlobFile | null = null;
  #isReleased = false;

  /** The blob is the concatenation of `chunks`, whose boundaries have no meaning. Pass null if it is in a file: see `movedTo`. */
  constructor(parts: readonly Uint8Array[] | null, length = bytesIn(parts ?? [])) {
    this.length = length;
    this.#parts = parts;
  }

  static inFile(file: BlobFile, length: number): SnapshotBlob {
    const bulk = new SnapshotBlob(null, length);
    bulk.movedTo(file);
    return bulk;
  }

  /** The chunks in memory. @throws InvariantError if the bytes are only in a file. */
  get parts(): readonly Uint8Array[] {
    assert(this.#parts !== null, "these bytes are in a file only; read them piece by piece");
    return this.#parts;
  }

  /** Whether the bytes are unavailable: not in memory, and their file is closed. The reader must switch to the newer snapshot. */
  get isGone(): boolean {
    return this.#parts === null && this.#file?.isOpen !== true;
  }

  /** Returns up to `length` bytes at `offset`, which the caller must not modify, or null if they are only in the file. */
  at(offset: number, length: number): Uint8Array | null {
    const parts = this.#parts;
    if (parts === null) return null;
    const end = Math.min(offset + length, this.length);
    const pieces: Uint8Array[] = [];
    for (let i = this.#partAt(offset); i < parts.length && (this.#starts[i] as number) < end; i++) {
      const start = this.#starts[i] as number;
      pieces.push((parts[i] as Uint8Array).subarray(Math.max(0, offset - start), end - start));
    }
    return pieces.length === 1 ? (pieces[0] as Uint8Array) : concatBytes(pieces);
  }

  /** Like `at`, but reads from the file if the bytes are not in memory. */
  read(offset: number, length: number): Uint8Array | Promise<Uint8Array> {
    const found = this.at(offset, length);
    if (found !== null) return found;
    return (this.#file as BlobFile).read(offset, Math.min(length, this.length - offset));
  }

  /** Records that `file` holds the bytes, and drops them from memory if `release` has been called. */
  movedTo(file: BlobFile): void {
    this.#file = file;
    if (this.#isReleased) this.#parts = null;
  }

  /** Drops the bytes from memory as soon as a file holds them. */
  release(): void {
    this.#isReleased = true;
    if (this.#file !== null) this.#parts = null;
  }

  /** Returns the index of the chunk that holds the byte at `offset`, by binary search. */
  #partAt(offset: number): number {
    const parts = this.#parts as readonly Uint8Array[];
    if (this.#starts.length < parts.length) {
      let start = 0;
      this.#starts = parts.map(({ length }) => (start += length) - length);
    }
    let low = 0;
    let high = parts.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.#starts[middle] as number) <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

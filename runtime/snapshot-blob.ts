import { bytesIn, concatBytes } from "./bytes.js";
import { assert } from "./errors.js";

/** Where bytes are that are not in memory. */
export interface BlobFile {
  /** False once it was closed: nothing can be read any more. */
  readonly isOpen: boolean;
  read(offset: number, length: number): Promise<Uint8Array>;
}

/**
 * Bytes that may be too many to hold twice, such as a snapshot: in memory, in a file, or in both for a while. They never
 * change.
 */
export class SnapshotBlob {
  readonly length: number;
  #parts: readonly Uint8Array[] | null;
  /** Where each part begins. */
  #starts: readonly number[] = [];
  #file: BlobFile | null = null;
  #isReleased = false;

  /** `parts` are one stream, whose boundaries mean nothing; null: the bytes are in a file, see `movedTo`. */
  constructor(parts: readonly Uint8Array[] | null, length = bytesIn(parts ?? [])) {
    this.length = length;
    this.#parts = parts;
  }

  static inFile(file: BlobFile, length: number): SnapshotBlob {
    const bulk = new SnapshotBlob(null, length);
    bulk.movedTo(file);
    return bulk;
  }

  /** @throws InvariantError where they are not in memory */
  get parts(): readonly Uint8Array[] {
    assert(this.#parts !== null, "these bytes are in a file only; read them piece by piece");
    return this.#parts;
  }

  /** Its file was closed, and nothing is in memory: somebody needs the successor of what this was. */
  get isGone(): boolean {
    return this.#parts === null && this.#file?.isOpen !== true;
  }

  /** At most `length` bytes from `offset` on, which must not be changed; null where they must be read from the file. */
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

  /** The same, wherever they are. */
  read(offset: number, length: number): Uint8Array | Promise<Uint8Array> {
    const found = this.at(offset, length);
    if (found !== null) return found;
    return (this.#file as BlobFile).read(offset, Math.min(length, this.length - offset));
  }

  /** A file has them too. */
  movedTo(file: BlobFile): void {
    this.#file = file;
    if (this.#isReleased) this.#parts = null;
  }

  /** Nobody needs them in memory any more, once a file has them. */
  release(): void {
    this.#isReleased = true;
    if (this.#file !== null) this.#parts = null;
  }

  /** The part that holds the byte at `offset`. */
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

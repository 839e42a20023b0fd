import { InvariantError, Queue, type SnapshotBlob } from "../runtime/index.js";

/** The size of a read from a snapshot's file. */
const READ_BYTES = 1 << 20;

/**
 * Reads a snapshot's bytes in order, and frees those that it has passed. If the snapshot is in a file, the caller must
 * await `buffer` before it calls `peek` or `take`.
 */
export class BlobReader {
  readonly length: number;
  /** The number of bytes that have not been taken. */
  left: number;
  readonly #blob: SnapshotBlob;
  readonly #buffers = new Queue<Uint8Array>();
  /** The number of bytes that have been taken from the first of `#buffers`. */
  #takenOfFirst = 0;
  /** The offset after the last buffered byte. */
  #bufferedEnd = 0;
  /** The read of the bytes from `#bufferedEnd` on, which runs while the caller works on earlier ones. */
  #readAhead: Promise<Uint8Array> | null = null;

  constructor(blob: SnapshotBlob) {
    this.#blob = blob;
    this.length = this.left = blob.length;
    if (blob.isInMemory) for (const part of blob.parts) this.#add(part);
  }

  /** Whether all remaining bytes are in memory. */
  get isBuffered(): boolean {
    return this.#bufferedEnd === this.length;
  }

  /**
   * Reads from the file until the given number of bytes can be taken, or until its end.
   * @throws CorruptLogError, or the disk's own error
   */
  async buffer(bytes: number): Promise<void> {
    const position = this.length - this.left;
    const wantedEnd = Math.min(position + bytes, this.length);
    while (this.#bufferedEnd < wantedEnd) {
      this.#add(await (this.#readAhead ?? this.#read()));
      this.#readAhead = this.isBuffered ? null : this.#read();
      // The next call of `buffer` gets the error. There may be no such call, so mark the rejection as handled.
      this.#readAhead?.catch(() => {});
    }
  }

  /** Returns a copy of the next bytes. @throws InvariantError if there are fewer. */
  peek(length: number): Uint8Array {
    if (length > this.left) throw new InvariantError("the snapshot is damaged: it is truncated");

    const copy = new Uint8Array(length);
    let copied = 0;
    for (let bufferIndex = 0; copied < length; bufferIndex++) {
      const start = bufferIndex === 0 ? this.#takenOfFirst : 0;
      const missing = length - copied;
      const part = this.#buffers.at(bufferIndex)?.subarray(start, start + missing);
      // The caller has not awaited `buffer`. That happens if a state machine's `restore` reads its snapshot with a
      // plain `for`, so the message is for its author.
      if (part === undefined) throw new InvariantError("this snapshot is streamed from disk; read it with `for await`");
      copy.set(part, copied);
      copied += part.length;
    }
    return copy;
  }

  /**
   * Like `peek`, but consumes the bytes. With `mayLend`, it returns a view instead of a copy if they lie in one buffer.
   */
  take(length: number, mayLend = false): Uint8Array {
    const first = this.#buffers.at(0);
    const endInFirst = this.#takenOfFirst + length;
    const canLend = mayLend && first !== undefined && endInFirst <= first.length;
    const bytes = canLend ? first.subarray(this.#takenOfFirst, endInFirst) : this.peek(length);
    this.left -= length;
    this.#takenOfFirst += length;

    // Free the buffers that are used up.
    while (this.#buffers.length > 0 && this.#takenOfFirst >= (this.#buffers.at(0) as Uint8Array).length) {
      this.#takenOfFirst -= (this.#buffers.shift() as Uint8Array).length;
    }
    return bytes;
  }

  async #read(): Promise<Uint8Array> {
    return this.#blob.read(this.#bufferedEnd, READ_BYTES);
  }

  #add(bytes: Uint8Array): void {
    this.#buffers.push(bytes);
    this.#bufferedEnd += bytes.length;
  }
}

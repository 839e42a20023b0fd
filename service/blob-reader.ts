import { InvariantError, Queue, type SnapshotBlob } from "../runtime/index.js";

/** The size of a read from a snapshot's file. */
const READ_BYTES = 1 << 20;

/**
 * Reads a snapshot's bytes in order, and frees those that it has passed. If the snapshot is in a file, the caller must
 * await `buffer` before it calls `peek` or `take`.
 */
export class BlobReader {
  readonly length: number;
  /** The bytes that have not been taken. */
  left: number;
  readonly #blob: SnapshotBlob;
  readonly #buffers = new Queue<Uint8Array>();
  /** The bytes of the first buffer that have been taken. */
  #skipped = 0;
  /** The offset after the last buffered byte. */
  #end = 0;
  /** The read of the bytes from `#end` on, which runs while the caller works on earlier ones. */
  #next: Promise<Uint8Array> | null = null;

  constructor(blob: SnapshotBlob) {
    this.#blob = blob;
    this.length = this.left = blob.length;
    if (blob.isInMemory) for (const part of blob.parts) this.#add(part);
  }

  get isBuffered(): boolean {
    return this.#end === this.length;
  }

  /** Buffers the next `bytes`, or as many as are left. @throws CorruptLogError, or the disk's own error */
  async buffer(bytes: number): Promise<void> {
    const end = this.length - Math.max(0, this.left - bytes);
    while (this.#end < end) {
      this.#add(await (this.#next ?? this.#read()));
      this.#next = this.isBuffered ? null : this.#read();
      // The next call of `buffer` gets the error. There may be no such call, so mark the rejection as handled.
      this.#next?.catch(() => {});
    }
  }

  /** Returns a copy of the next bytes. @throws InvariantError if there are fewer. */
  peek(length: number): Uint8Array {
    if (length > this.left) throw new InvariantError("the snapshot is damaged: it is truncated");
    const copy = new Uint8Array(length);
    for (let i = 0, at = 0; at < length; i++) {
      const start = i === 0 ? this.#skipped : 0;
      const part = this.#buffers.at(i)?.subarray(start, start + length - at);
      if (part === undefined) throw new InvariantError("this snapshot is streamed from disk; read it with `for await`");
      copy.set(part, at);
      at += part.length;
    }
    return copy;
  }

  /**
   * Like `peek`, but consumes the bytes. With `mayLend`, it returns a view instead of a copy if they lie in one buffer.
   */
  take(length: number, mayLend = false): Uint8Array {
    const view = mayLend ? this.#buffers.at(0)?.subarray(this.#skipped, this.#skipped + length) : undefined;
    const bytes = view?.length === length ? view : this.peek(length);
    this.left -= length;
    this.#skipped += length;
    while (this.#skipped >= (this.#buffers.at(0)?.length ?? Infinity)) {
      this.#skipped -= (this.#buffers.shift() as Uint8Array).length;
    }
    return bytes;
  }

  async #read(): Promise<Uint8Array> {
    return this.#blob.read(this.#end, READ_BYTES);
  }

  #add(bytes: Uint8Array): void {
    this.#buffers.push(bytes);
    this.#end += bytes.length;
  }
}

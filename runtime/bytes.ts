export function bytesIn(parts: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const part of parts) bytes += part.length;
  return bytes;
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(bytesIn(parts));
  let offset = 0;
  for (const part of parts) {
    whole.set(part, offset);
    offset += part.length;
  }
  return whole;
}

/** Returns the length of a string in UTF-8 bytes. */
export function utf8Length(text: string): number {
  return Buffer.byteLength(text);
}

/** The size of a slab. Pooling pays because V8 takes 300 ns to allocate an ArrayBuffer, but only 30 ns for a view of one. */
const POOL_BYTES = 8192;
const LARGEST_POOLED = 1024;

/**
 * A slab allocator that copies bytes, so that they do not retain the message or buffer that they came from. Short copies share
 * slabs of 8 KiB, and a slab lives as long as any copy in it. So use one pool for bytes with similar lifetimes, such as the
 * entries of a log.
 */
export class BytePool {
  #piece = new ArrayBuffer(0);
  #used = 0;

  own(bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    if (length > LARGEST_POOLED) return new Uint8Array(bytes);
    if (this.#used + length > this.#piece.byteLength) {
      this.#piece = new ArrayBuffer(POOL_BYTES);
      this.#used = 0;
    }
    const copy = new Uint8Array(this.#piece, this.#used, length);
    copy.set(bytes);
    this.#used += length;
    return copy;
  }
}

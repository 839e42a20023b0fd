// Helpers for Uint8Arrays, and a slab allocator for small copies.

import { lastingBytes, lastingCopy } from "../memory/gc-pacing.js";

/** Whether a value is a Uint8Array of any realm. Under a test runner's jsdom, even a Buffer fails `instanceof`. */
export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === "Uint8Array";
}

export function bytesIn(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((bytes, chunk) => bytes + chunk.length, 0);
}

export function concatBytes(chunks: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(bytesIn(chunks));
  let offset = 0;
  for (const chunk of chunks) {
    joined.set(chunk, offset);
    offset += chunk.length;
  }
  return joined;
}

/** Returns the length of a string in UTF-8 bytes. */
export function utf8Length(text: string): number {
  return Buffer.byteLength(text);
}

/**
 * The size of a slab. Pooling pays because V8 takes 300 ns to allocate an ArrayBuffer, but only 30 ns for a view of
 * one.
 */
const SLAB_BYTES = 8192;
const LARGEST_POOLED = 1024;

/**
 * A slab allocator that copies bytes, so that they do not retain the message or buffer that they came from. Short
 * copies share slabs of 8 KiB, and a slab lives as long as any copy in it. So use one pool for bytes with similar
 * lifetimes, such as the entries of a log.
 */
export class BytePool {
  /** Allocates bytes that share no slab, and so may have any lifetime. */
  static readonly allocate = lastingBytes;
  /** Copies bytes into a buffer of their own. */
  static readonly copy = lastingCopy;

  #slab = new ArrayBuffer(0);
  #used = 0;

  /** Returns a copy of `bytes`, which lies in a slab of this pool if it is short. */
  own(bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    if (length > LARGEST_POOLED) return lastingCopy(bytes);
    if (this.#used + length > this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(SLAB_BYTES);
      this.#used = 0;
    }
    const copy = new Uint8Array(this.#slab, this.#used, length);
    copy.set(bytes);
    this.#used += length;
    return copy;
  }
}

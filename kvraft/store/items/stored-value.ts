// The form in which the store holds a value. V8 limits its heap to about 4 GB on any machine, and a string lives there.
// So long text is held as UTF-8 in a buffer, as bytes are, and decoded when it is read. The form shows in no result or
// snapshot.

import { BytePool, chargeBytes, isWellFormed, utf8Length } from "../../../runtime/index.js";
import type { Value } from "../../values.js";
import { asPageBytes } from "../tree/records.js";

export type StoredValue = Value | LongText;

/**
 * Text of at least this many bytes is held outside the heap. The number must never change, because it enters the
 * estimate of the heap by which all replicas must refuse the same writes (footprint.ts).
 */
export const LONG_TEXT_BYTES = 1024;
/** An append that needs a new buffer leaves room for more, so that a series of them takes linear time. */
const GROWTH_FACTOR = 9 / 8;

/**
 * Encodes `text` into a buffer of exactly its size. TextEncoder's `encodeInto` cannot do that, because from Node 25.4
 * on it may leave out the last characters (https://github.com/nodejs/node/issues/65994).
 */
function writeUtf8(text: string, target: Uint8Array): void {
  // `asPageBytes` gives any bytes the fast UTF-8 methods of Node's Buffer.
  asPageBytes(target).utf8Write(text, 0);
}

/**
 * Immutable text in UTF-8. Its bytes are contiguous, so that no reader has to copy them. As with a slice in Go, an
 * append and a prefix share the buffer, and an append copies it only if there is no room behind the text.
 */
export class LongText {
  /** The length in UTF-16 code units, as that of a string. */
  readonly length: number;
  /** The caller must not change these bytes. */
  readonly utf8: Uint8Array;
  /** The bytes behind the text that no other text uses. */
  #spareBytes: number;

  constructor(length: number, utf8: Uint8Array, spareBytes = 0) {
    this.length = length;
    this.utf8 = utf8;
    this.#spareBytes = spareBytes;
  }

  get byteLength(): number {
    return this.utf8.length;
  }

  append(text: string): LongText {
    const bytes = this.byteLength + utf8Length(text);
    let { buffer } = this.utf8;
    let capacity = this.byteLength + this.#spareBytes;
    if (bytes <= capacity) {
      // The new text takes over the spare bytes. Another append to this text must not overwrite them, and so will copy.
      this.#spareBytes = 0;
    } else {
      // Report the CPU work of the copy, so that a long command knows when to pause.
      chargeBytes(this.byteLength);
      capacity = Math.ceil(bytes * GROWTH_FACTOR);
      buffer = BytePool.allocate(capacity).buffer;
      new Uint8Array(buffer).set(this.utf8);
    }

    const utf8 = new Uint8Array(buffer, 0, bytes);
    writeUtf8(text, utf8.subarray(this.byteLength));
    return new LongText(this.length + text.length, utf8, capacity - bytes);
  }

  /** Returns the first `length` code units, which must not end within a surrogate pair. */
  prefix(length: number): LongText {
    const { utf8 } = this;
    // If there are as many bytes as code units, the text is ASCII, and a length is also a byte offset.
    if (utf8.length === this.length) return new LongText(length, utf8.subarray(0, length));

    // Walk back from the end, and count each character at its first byte, which is any byte but 10xxxxxx. A character
    // that takes four bytes (its first is 0xf0 or above) is two UTF-16 code units. Any other character is one.
    let end = utf8.length;
    for (let units = this.length; units > length;) {
      const byte = utf8[--end] as number;
      if ((byte & 0xc0) !== 0x80) units -= byte >= 0xf0 ? 2 : 1;
    }
    chargeBytes(utf8.length - end);
    return new LongText(length, utf8.subarray(0, end));
  }

  toString(): string {
    return asPageBytes(this.utf8).utf8Slice(0, this.byteLength);
  }
}

/**
 * Returns the form in which to store a value of this size. The store owns the bytes of its commands, so it keeps long
 * ones that fill their buffer. Other bytes are copied, because they may be a view of a larger buffer.
 */
export function toStored(value: StoredValue, bytes: number): StoredValue {
  if (value instanceof LongText) return value;
  if (typeof value !== "string") {
    const fillsBuffer = bytes >= LONG_TEXT_BYTES && bytes === value.buffer.byteLength;
    return fillsBuffer ? value : BytePool.copy(value);
  }
  // UTF-8 cannot encode a lone surrogate, so text that has one stays a string.
  if (bytes < LONG_TEXT_BYTES || !isWellFormed(value)) return value;
  const utf8 = BytePool.allocate(bytes);
  writeUtf8(value, utf8);
  return new LongText(value.length, utf8);
}

/** Returns a value as it was written. Decoding long text takes time and heap in proportion to its size. */
export function fromStored(value: StoredValue): Value {
  return value instanceof LongText ? value.toString() : value;
}

/** Returns a value for a reader that does not tell text from bytes, which saves decoding long text. */
export function undecoded(value: StoredValue): Value {
  return value instanceof LongText ? value.utf8 : value;
}

export function isStoredText(value: StoredValue): value is string | LongText {
  return typeof value === "string" || value instanceof LongText;
}

/** Joins stored text and `text`. `bytes` is the size of the result. */
export function appended(value: string | LongText, text: string, bytes: number): StoredValue {
  if (value instanceof LongText && isWellFormed(text)) return value.append(text);
  const joined = value.toString() + text;
  // V8 keeps a concatenation as a rope, with about 60 bytes per node, until something reads it. Measuring the string
  // reads it, and so makes V8 flatten it. The result is not needed.
  utf8Length(joined);
  return toStored(joined, bytes);
}

/** Returns the text that a value held before an append, when it had this length. */
export function beforeAppend(value: StoredValue, length: number): StoredValue {
  return value instanceof LongText ? value.prefix(length) : value.slice(0, length);
}

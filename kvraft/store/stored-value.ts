// The form in which the store holds a value. V8 limits its heap to about 4 GB on any machine, and a string lives there. So long
// text is held as UTF-8 in a buffer, as bytes are, and decoded when it is read. The form shows in no result or snapshot.

import { concatBytes, isWellFormed, utf8Length } from "../../runtime/index.js";
import type { Value } from "../values.js";

export type StoredValue = Value | LongText;

/** Text of at least this many bytes is held outside the heap. Replicas count their heap with it, so it must never change. */
export const LONG_TEXT_BYTES = 1024;
/** An append copies the last part of a text if that is shorter than this, and otherwise starts a new part. */
const PART_BYTES = 8192;
/** One UTF-16 code unit takes at most this many bytes in UTF-8. */
const MAX_BYTES_PER_UNIT = 3;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Immutable text in UTF-8. It is a persistent list of parts, so an append or a prefix shares the earlier parts. */
export class LongText {
  /** The length in UTF-16 code units, as that of a string. */
  readonly length: number;
  readonly byteLength: number;
  readonly #earlier: LongText | undefined;
  readonly #last: Uint8Array;

  constructor(length: number, last: Uint8Array, earlier?: LongText) {
    this.length = length;
    this.byteLength = (earlier?.byteLength ?? 0) + last.length;
    this.#earlier = earlier;
    this.#last = last;
  }

  append(text: string): LongText {
    const length = this.length + text.length;
    if (this.#last.length >= PART_BYTES) return new LongText(length, encodeAfter(NO_BYTES, text), this);
    return new LongText(length, encodeAfter(this.#last, text), this.#earlier);
  }

  /** Returns the first `length` code units of `text`, which must not end within a surrogate pair. */
  static prefix(text: LongText, length: number): LongText {
    while (text.#earlier !== undefined && text.#earlier.length >= length) text = text.#earlier;
    const start = text.#earlier?.length ?? 0;
    const units = length - start;
    const isAscii = text.#last.length === text.length - start;
    const bytes = isAscii
      ? units
      : utf8Length(decoder.decode(text.#last.subarray(0, MAX_BYTES_PER_UNIT * units)).slice(0, units));
    return new LongText(length, text.#last.subarray(0, bytes), text.#earlier);
  }

  /** The text in UTF-8. The caller must not change it. */
  get utf8(): Uint8Array {
    if (this.#earlier === undefined) return this.#last;
    const parts = [this.#last];
    for (let text: LongText | undefined = this.#earlier; text !== undefined; text = text.#earlier)
      parts.push(text.#last);
    return concatBytes(parts.reverse());
  }

  toString(): string {
    return decoder.decode(this.utf8);
  }
}

const NO_BYTES = new Uint8Array(0);

function encodeAfter(start: Uint8Array, text: string, textBytes = utf8Length(text)): Uint8Array {
  const bytes = new Uint8Array(start.length + textBytes);
  bytes.set(start);
  encoder.encodeInto(text, start.length === 0 ? bytes : bytes.subarray(start.length));
  return bytes;
}

/** Returns the form in which to store a value of this size. Bytes are copied, because they may be a view of a larger buffer. */
export function toStored(value: StoredValue, bytes: number): StoredValue {
  if (typeof value !== "string") return value instanceof LongText ? value : new Uint8Array(value);
  const isLong = bytes >= LONG_TEXT_BYTES && isWellFormed(value);
  return isLong ? new LongText(value.length, encodeAfter(NO_BYTES, value, bytes)) : value;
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
  // V8 keeps a concatenation as a rope, with about 60 bytes per node, until something reads it.
  utf8Length(joined);
  return toStored(joined, bytes);
}

/** Returns the text that a value held before an append, when it had this length. */
export function beforeAppend(value: StoredValue, length: number): StoredValue {
  return value instanceof LongText ? LongText.prefix(value, length) : value.slice(0, length);
}

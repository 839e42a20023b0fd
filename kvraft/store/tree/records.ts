// The binary encoding of one item as a record in a page (page.ts) of the store's B+tree or history.
//
// A record begins with its own size and the length of its key, as two little-endian bytes each. The key follows, one
// byte for each character, and then the fields that a `RecordFormat` writes. Snapshots hold
// records, so this encoding must not change.

import { BytePool, InvariantError } from "../../../runtime/index.js";

export const HEADER_BYTES = 4;
/**
 * An item with a longer key stays an object. This limit must never change: the store's estimate of its memory depends
 * on which items are records, and all replicas must arrive at the same estimate.
 */
export const MAX_PACKED_KEY = 512;
/** No format may write a longer record. */
export const MAX_RECORD_BYTES = 2048;

export interface Keyed {
  readonly key: string;
}

/** Converts between an item and the fields that follow its key. */
export interface RecordFormat<T> {
  /** Whether the item can become a record. If not, its page keeps the object. */
  fits(item: T): boolean;
  write(item: T, output: RecordWriter): void;
  read(key: string, input: RecordReader): T;
}

/** A Buffer, with the methods that convert text without parsing the name of an encoding. */
export interface PageBytes extends Uint8Array {
  latin1Slice(start: number, end: number): string;
  utf8Slice(start: number, end: number): string;
  utf8Write(text: string, offset: number): number;
}

export function asPageBytes({ buffer, byteOffset, length }: Uint8Array): PageBytes {
  return Buffer.from(buffer, byteOffset, length) as unknown as PageBytes;
}

export function allocate(length: number): PageBytes {
  return asPageBytes(BytePool.allocate(length));
}

export const NO_BYTES = allocate(0);

function readUint16(bytes: Uint8Array, offset: number): number {
  return (bytes[offset] as number) | ((bytes[offset + 1] as number) << 8);
}

function writeUint16(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value;
  bytes[offset + 1] = value >>> 8;
}

/** Returns the size of the record at `offset`. */
export function sizeAt(bytes: Uint8Array, offset: number): number {
  return readUint16(bytes, offset);
}

export function keyLengthAt(bytes: Uint8Array, offset: number): number {
  return readUint16(bytes, offset + 2);
}

export function keyAt(bytes: PageBytes, offset: number): string {
  const start = offset + HEADER_BYTES;
  return bytes.latin1Slice(start, start + keyLengthAt(bytes, offset));
}

export function damagedPage(problem: string): InvariantError {
  return new InvariantError(`a page of keys is damaged: ${problem}; restore this node from its peers or a backup`);
}

export class RecordWriter {
  readonly #bytes = allocate(MAX_RECORD_BYTES);
  /**
   * Element `n` caches a view of the first `n` bytes of `#bytes`. Creating a view takes longer than copying a record.
   */
  readonly #views: (Uint8Array | undefined)[] = new Array(MAX_RECORD_BYTES + 1).fill(undefined);
  #at = 0;
  /** Whether the record can represent all that was written to it. */
  #isEncodable = true;

  /** Returns an item's record, which is valid until the next call, or null if the item must stay an object. */
  encode<T extends Keyed>(item: T, format: RecordFormat<T> | null): Uint8Array | null {
    const { key } = item;
    if (format === null || key.length > MAX_PACKED_KEY || !format.fits(item)) return null;
    this.#at = HEADER_BYTES;
    this.#isEncodable = true;
    this.latin1(key);
    format.write(item, this);
    if (!this.#isEncodable) return null;
    const bytes = this.#bytes;
    const size = this.#at;
    writeUint16(bytes, 0, size);
    writeUint16(bytes, 2, key.length);
    return (this.#views[size] ??= bytes.subarray(0, size));
  }

  /** Writes a non-negative safe integer as a varint (LEB128). */
  number(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) {
      this.#isEncodable = false;
      return;
    }
    const bytes = this.#bytes;
    let rest = value;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes[this.#at++] = rest | 0x80;
    bytes[this.#at++] = rest;
  }

  // The next three methods write no length, because the reader takes all bytes up to the record's end. So a format may
  // call them only for its last field. (`encode` also writes the key with `latin1`, but its length is in the header.)

  latin1(text: string): void {
    const bytes = this.#bytes;
    const start = this.#at;
    let allCodes = 0;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      bytes[start + i] = code;
      allCodes |= code;
    }
    this.#at += text.length;

    // The bitwise OR of all characters shows whether any of them needs more than one byte.
    if (allCodes > 0xff) this.#isEncodable = false;
  }

  utf8(text: string): void {
    this.#at += this.#bytes.utf8Write(text, this.#at);
  }

  bytes(bytes: Uint8Array): void {
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }
}

/** Reads the fields of a record. It never reads beyond the record's end, and all that it returns is a copy. */
export class RecordReader {
  #bytes = NO_BYTES;
  #at = 0;
  #end = 0;

  /** Moves to the first field of the record at `offset`. */
  open(bytes: PageBytes, offset: number): this {
    this.#bytes = bytes;
    this.#at = offset + HEADER_BYTES + keyLengthAt(bytes, offset);
    this.#end = offset + sizeAt(bytes, offset);
    return this;
  }

  get bytesLeft(): number {
    return this.#end - this.#at;
  }

  number(): number {
    const bytes = this.#bytes;
    let value = 0;
    // Four bytes fit integer arithmetic, whose results V8 need not box.
    for (let shift = 0; shift < 28 && this.#at < this.#end; shift += 7) {
      const byte = bytes[this.#at++] as number;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    return this.#largeNumber(value);
  }

  #largeNumber(lowBits: number): number {
    let value = lowBits;
    for (let scale = 2 ** 28; this.#at < this.#end; scale *= 0x80) {
      const byte = this.#bytes[this.#at++] as number;
      value += (byte & 0x7f) * scale;
      if (!Number.isSafeInteger(value)) break;
      if (byte < 0x80) return value;
    }
    throw damagedPage("a number is cut off or too large");
  }

  latin1(): string {
    return this.#bytes.latin1Slice(this.#at, this.#end);
  }

  utf8(): string {
    return this.#bytes.utf8Slice(this.#at, this.#end);
  }

  bytes(): Uint8Array {
    const { buffer, byteOffset } = this.#bytes;
    // The inner array is a view of the page, and the outer one copies it.
    return new Uint8Array(new Uint8Array(buffer, byteOffset + this.#at, this.bytesLeft));
  }
}

/**
 * All pages share one writer and one reader. That is safe because no caller yields or awaits in the middle of a record.
 */
export const writer = new RecordWriter();
export const reader = new RecordReader();

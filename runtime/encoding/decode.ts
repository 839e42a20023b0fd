// A strict MessagePack decoder, the inverse of codec.ts. It accepts only the types that `encode` writes and bounds what
// it allocates, so it is safe for bytes from the network.

import { BytePool, isBytes } from "./bytes.js";
import { errorWithCode } from "../errors.js";

/** The bytes are truncated, or were not written by `encode`. Code `DECODE`. */
export class DecodeError extends errorWithCode("DECODE") {
  static kvraftName = "DecodeError";
}

export const MAX_DEPTH = 100;

/** Up to this length, building an ASCII string in JavaScript is faster than calling Node's decoder. */
const SHORT_STRING = 16;
/**
 * One reusable array of character codes per length, because allocating an array costs more than building the string.
 */
const CHAR_CODE_ARRAYS = Array.from({ length: SHORT_STRING + 1 }, (_, length) => new Array<number>(length).fill(0));
/**
 * The internal function behind Buffer.toString. It accepts any Uint8Array, which saves wrapping each message in a
 * Buffer.
 */
const { utf8Slice } = Buffer.prototype as unknown as {
  utf8Slice: (this: Uint8Array, start: number, end: number) => string;
};

// The message being decoded. Module-level state is safe, because `decode` is never reentered.
let source: Uint8Array;
/** The offset of the next byte to read. */
let at = 0;
/** The remaining budget of values. An array or a map is charged as soon as its length is read. */
let valuesLeft = 0;
let valuesAllowed = 0;
/** True for `decodePooled`. */
let isPooling = false;

/** A scratch buffer for the eight bytes of a float or a bigint. */
const eight = new DataView(new ArrayBuffer(8));
const pool = new BytePool();

/**
 * Decodes the output of `encode` into a value that shares no memory with `bytes`, so no string or byte string retains
 * the message. Each byte string becomes a plain Uint8Array with a buffer of its own. `maxValues` limits the number of
 * values, keys included, for untrusted senders: an empty map takes one byte in a message but about fifty in memory.
 *
 * msgpackr's decoder is faster for strings, but they are slices that retain the whole message. It also supports
 * features that `encode` never uses, such as references, with which a few hundred bytes can expand exponentially.
 *
 * @throws DecodeError for everything that `encode` does not write, including trailing bytes.
 */
export function decode(bytes: Uint8Array, maxValues = Infinity): unknown {
  isPooling = false;
  return readMessage(bytes, maxValues);
}

/**
 * Like `decode`, but short byte strings are views of a shared buffer (see `BytePool`), which saves time and memory for
 * log entries. Such a view must never reach a user's code, which could read the whole buffer, or detach it as a web
 * stream does.
 */
export function decodePooled(bytes: Uint8Array, maxValues = Infinity): unknown {
  isPooling = true;
  return readMessage(bytes, maxValues);
}

function readMessage(bytes: Uint8Array, maxValues: number): unknown {
  const { length } = bytes;
  if (length === 0) throw new DecodeError("there are no bytes to decode");

  // A top-level undefined counts as no value, so `valuesDecoded` must return 0 after it.
  valuesAllowed = valuesLeft = 0;
  if (isUndefined(bytes)) return undefined;

  source = bytes;
  at = 0;
  // Each value takes at least one byte, so the length bounds the allocation whatever sizes the message claims.
  valuesAllowed = valuesLeft = Math.min(maxValues, length);
  claim(1);
  const value = readValue(0);
  if (at !== length) throw new DecodeError(`trailing bytes: the value takes ${at} of ${length} bytes`);
  return value;
}

/** Returns the number of values in the last decoded message, keys included. */
export const valuesDecoded = (): number => valuesAllowed - valuesLeft;

/**
 * Counts the values of plain data as `decode` counts them against `maxValues`, without encoding the data. It stops
 * above `limit`, so it also ends on a cycle.
 */
export function valuesIn(data: unknown, limit: number): number {
  const unvisited = [data];
  let count = 1;
  while (unvisited.length > 0 && count <= limit) {
    const value = unvisited.pop();
    if (typeof value !== "object" || value === null || isBytes(value)) continue;
    const children: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
    // An object's keys count too.
    count += Array.isArray(value) ? children.length : 2 * children.length;
    for (const child of children) if (typeof child === "object") unvisited.push(child);
  }
  return count;
}

/**
 * Whether the bytes are `d4 00 00`, which `encode` writes for a top-level undefined: a one-byte extension of type 0
 * with the value 0. `encode` writes no other extension.
 */
function isUndefined(bytes: Uint8Array): boolean {
  return bytes.length === 3 && bytes.every((byte, i) => byte === (i === 0 ? 0xd4 : 0));
}

/**
 * Charges values to the budget before they are allocated. Otherwise nested arrays could each claim the rest of the
 * message.
 */
function claim(values: number): void {
  valuesLeft -= values;
  if (valuesLeft < 0) throw new DecodeError("the bytes hold more values than allowed");
}

function readValue(depth: number): unknown {
  if (at >= source.length) throw truncated();
  const token = source[at++] as number;
  // The fixint, fixmap, fixarray and fixstr types hold their value or length in the token itself.
  if (token < 0x80) return token;
  if (token >= 0xe0) return token - 0x100;
  if (token < 0x90) return readMap(token & 0x0f, depth);
  if (token < 0xa0) return readArray(token & 0x0f, depth);
  if (token < 0xc0) return readString(token & 0x1f);
  switch (token) {
    case 0xc0:
      return null;
    case 0xc2:
      return false;
    case 0xc3:
      return true;
    // Unsigned and signed integers of 8, 16 and 32 bits.
    case 0xcc:
      return readUint(1);
    case 0xcd:
      return readUint(2);
    case 0xce:
      return readUint(4);
    case 0xd0:
      return (readUint(1) << 24) >> 24;
    case 0xd1:
      return (readUint(2) << 16) >> 16;
    case 0xd2:
      return readUint(4) | 0;
    // 64-bit floats and bigints.
    case 0xcb:
      return readEight().getFloat64(0);
    case 0xcf:
      return readEight().getBigUint64(0);
    case 0xd3:
      return readEight().getBigInt64(0);
    // Byte strings and strings, with a length prefix of 1, 2 or 4 bytes.
    case 0xc4:
      return readBytes(readUint(1));
    case 0xc5:
      return readBytes(readUint(2));
    case 0xc6:
      return readBytes(readUint(4));
    case 0xd9:
      return readString(readUint(1));
    case 0xda:
      return readString(readUint(2));
    case 0xdb:
      return readString(readUint(4));
    case 0xdc:
      return readArray(readUint(2), depth);
    case 0xdd:
      return readArray(readUint(4), depth);
    case 0xde:
      return readMap(readUint(2), depth);
    case 0xdf:
      return readMap(readUint(4), depth);
    default:
      throw new DecodeError(`the bytes hold the type 0x${token.toString(16)}, which encode never writes`);
  }
}

/** Takes the next `length` bytes: returns the offset at which they start, and moves `at` to their end. */
function take(length: number): number {
  const start = at;
  at += length;
  if (at > source.length) throw truncated();
  return start;
}

function truncated(): DecodeError {
  return new DecodeError(`the input is truncated: its ${source.length} bytes end inside a value`);
}

/** Reads a big-endian unsigned integer of `width` bytes. */
function readUint(width: number): number {
  let value = 0;
  // After `take`, `at` is the end of the integer.
  for (let i = take(width); i < at; i++) value = value * 256 + (source[i] as number);
  return value;
}

function readEight(): DataView {
  const start = take(8);
  for (let i = 0; i < 8; i++) eight.setUint8(i, source[start + i] as number);
  return eight;
}

function readBytes(length: number): Uint8Array {
  const start = take(length);
  const bytes = source.subarray(start, at);
  // Both make a copy: `own` in the pool's shared buffer, and `copy` in a new one.
  return isPooling ? pool.own(bytes) : BytePool.copy(bytes);
}

function readString(length: number): string {
  const start = take(length);
  if (length <= SHORT_STRING) {
    // Copy the bytes while they are ASCII. If all of them are, they are the string's character codes.
    const charCodes = CHAR_CODE_ARRAYS[length] as number[];
    let count = 0;
    for (; count < length && (source[start + count] as number) < 0x80; count++) {
      charCodes[count] = source[start + count] as number;
    }
    if (count === length) return String.fromCharCode.apply(null, charCodes);
  }

  try {
    return utf8Slice.call(source, start, at);
  } catch (cause) {
    throw new DecodeError(`a string of ${length} bytes is too long for this process`, { cause });
  }
}

function readArray(length: number, depth: number): unknown[] {
  checkDepth(depth);
  if (length > source.length - at) throw truncated();
  claim(length);
  // Preallocate the exact length, because V8 gives an array that grows by `push` a capacity of seventeen.
  const array = new Array<unknown>(length);
  for (let i = 0; i < length; i++) array[i] = readValue(depth + 1);
  return array;
}

function readMap(size: number, depth: number): Record<string, unknown> {
  checkDepth(depth);
  if (2 * size > source.length - at) throw truncated();
  claim(2 * size);
  const map: Record<string, unknown> = {};
  for (let i = 0; i < size; i++) {
    const key = readValue(depth + 1);
    if (typeof key !== "string") throw new DecodeError("the bytes hold a key that is not a string");
    if (key === "__proto__") throw new DecodeError('the bytes hold the key "__proto__", which encode never writes');
    map[key] = readValue(depth + 1);
  }
  return map;
}

function checkDepth(depth: number): void {
  if (depth === MAX_DEPTH) throw new DecodeError(`the bytes hold more than ${MAX_DEPTH} levels`);
}

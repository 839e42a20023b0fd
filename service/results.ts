// Copies and encodes the results of commands and queries, for replies and for a session's cache, and limits how many go
// into one reply. A state machine's result may alias its state and change with it, so every result is copied at once.

import { chargeBytes, decode, encodeIntoSharedBuffer, isWellFormed, utf8Length } from "../runtime/index.js";
import type { Field } from "../storage/index.js";

/**
 * A command's result as its session caches it: a number is stored as it is, and anything else is encoded. Null means
 * that the command was applied or cancelled, but its result is unavailable.
 */
export type Result = number | Uint8Array | null;

/** Arrays nested deeper than this are encoded instead of copied, which also detects circular references. */
const MAX_COPIED_DEPTH = 5;

/**
 * Maximum bytes of results in one reply. A single result may exceed it, because the transport's frame limit is much
 * larger. Replicas stop applying a request's commands once its results have this size. So this constant must be the
 * same on every replica, or their states would diverge.
 */
export const MAX_REPLY_BYTES = 4 << 20;

/** From this length on, a string's size in UTF-8 is measured. For a shorter string, a cheap upper bound is enough. */
const LONG_STRING = 1024;
/** MessagePack takes at most this many bytes for a number, or for the header of any other value. */
const MAX_HEADER_BYTES = 9;
/** One UTF-16 code unit of a string takes at most this many bytes in UTF-8. */
const MAX_BYTES_PER_CHAR = 3;

/**
 * Computes the results of `items` in order, until the reply is full or `isEnough` returns true. The result that no
 * longer fits is discarded, unless it is the first. The client asks again for the rest.
 */
export function firstResults<T>(
  items: readonly T[],
  resultOf: (item: T, index: number) => Field,
  isEnough?: () => boolean,
): Field[] {
  if (items.length === 1) return [resultOf(items[0] as T, 0)];

  const results: Field[] = [];
  for (let i = 0, bytes = 0; i < items.length; i++) {
    const result = resultOf(items[i] as T, i);
    bytes += maxBytesOf(result);
    if (i > 0 && bytes > MAX_REPLY_BYTES) break;
    results.push(result);
    if (isEnough?.() === true) break;
  }
  return results;
}

/** Returns an upper bound of the bytes that a value takes in a message. */
function maxBytesOf(value: Field): number {
  let bytes = MAX_HEADER_BYTES;
  if (typeof value === "string") {
    bytes += value.length < LONG_STRING ? MAX_BYTES_PER_CHAR * value.length : utf8Length(value);
  } else if (value instanceof Uint8Array) {
    bytes += value.length;
  } else if (Array.isArray(value)) {
    for (const element of value) bytes += maxBytesOf(element);
  }
  return bytes;
}

/**
 * Copies a query's result. Primitives, and arrays of them, are copied as they are, because the reply will be encoded as
 * a whole anyway. Any other value is copied by encoding it.
 * @throws EncodeError
 */
export function copyResult(result: unknown): Field {
  const copy = copyPlain(result, 0);
  return copy === undefined ? encodeResult(result) : copy;
}

/** Deep-copies a value. Returns undefined if it holds anything but arrays, strings, numbers, booleans and null. */
function copyPlain(value: unknown, depth: number): Field | undefined {
  if (typeof value === "number" || typeof value === "boolean" || value === null) return value;
  if (typeof value === "string") return isWellFormed(value) ? value : undefined;
  if (!Array.isArray(value) || value.constructor !== Array || depth === MAX_COPIED_DEPTH) return undefined;
  const copy = new Array<Field>(value.length);
  for (let i = 0; i < copy.length; i++) {
    const element = copyPlain(value[i], depth + 1);
    if (element === undefined) return undefined;
    copy[i] = element;
  }
  return copy;
}

function encodeResult(result: unknown): number | Uint8Array {
  // `encodeIntoSharedBuffer` returns a view of a buffer that its next call overwrites, so the bytes are copied.
  return typeof result === "number" ? result : new Uint8Array(encodeIntoSharedBuffer(result, "the result"));
}

export function decodeResult(result: unknown): unknown {
  return result instanceof Uint8Array ? decode(result) : result;
}

/** Copies a command's result for the session's cache. @throws EncodeError */
export function encodeForCache(result: unknown): Result {
  const encoded = encodeResult(result);
  // Report the copied bytes as work done. A server that applies a large entry yields after a certain amount of work.
  if (typeof encoded !== "number") chargeBytes(encoded.length);
  return encoded;
}

/** Returns the size of the encoded results in a session's cache. Numbers and null count as 0. */
export function bytesOf(results: readonly Result[]): number {
  return results.reduce<number>((bytes, result) => bytes + (result instanceof Uint8Array ? result.length : 0), 0);
}

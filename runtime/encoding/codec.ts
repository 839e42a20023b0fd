// The MessagePack encoder for RPC messages, commands and results. It wraps msgpackr, and refuses any value that would
// not come back unchanged from decode.ts.
//
// Importing "msgpackr" itself would load its native addon, which only speeds up decoding.
import { addExtension, Packr, RESET_BUFFER_MODE } from "msgpackr/pack";
import type { Packr as TypedPackr } from "msgpackr";

import { isBytes } from "./bytes.js";
import { MAX_DEPTH } from "./decode.js";
import { isPlainArray, isPlainObject } from "./plain.js";
import { errorWithCode } from "../errors.js";
import { BufferPool, MAX_UNPOOLED_BYTES } from "../memory/buffer-pool.js";

/** A value cannot be encoded. The message gives the path to the offending field. Code `ENCODE`. */
export class EncodeError extends errorWithCode("ENCODE") {
  static kvraftName = "EncodeError";
}

/**
 * msgpackr reserves room before it writes: three bytes for each UTF-16 code unit of a string, at most nine for a number
 * or a header, and a margin at the buffer's end. If its buffer has less, it allocates four times what it needs. So a
 * large value is encoded in a buffer that is known to be large enough.
 */
const ROOM_PER_CHAR = 3;
const ROOM_PER_VALUE = 9;
const ROOM_MARGIN = 4096;

/**
 * msgpackr appends small values to a shared buffer, the arena. A large value borrows its buffer from `largeBuffers`,
 * and msgpackr then gets a new arena.
 */
const ARENA_BYTES = 8 << 10;
const largeBuffers = new BufferPool();
/** A getter of the value that is being packed may encode another one, which must leave msgpackr's buffer alone. */
let isPacking = false;

/**
 * `useRecords: false` keeps no state between messages, so the bytes depend on the value alone. `variableMapSize` allows
 * objects with more than 65,535 keys, and saves two bytes on small ones. `useToJSON: false` treats a field named toJSON
 * as data.
 */
const packr: TypedPackr = new Packr({ useRecords: false, variableMapSize: true, useToJSON: false });

// Two further results of `scanValue`, kept here so that the scan allocates nothing.
/** Whether the value has a part that msgpackr would write wrongly, and that `normalize` must replace. */
let mustNormalize = false;
/** An upper bound of the bytes that msgpackr reserves for the value. */
let room = 0;

/**
 * Encodes plain data as MessagePack: null, booleans, numbers, 64-bit bigints, strings, Uint8Array, and arrays and plain
 * objects of these. A top-level undefined is decoded as undefined. `what` names the value in an error.
 *
 * The result is never overwritten, but a short one is a slice of a shared arena, which lives as long as any of its
 * slices. Copy bytes that you keep: see `BytePool`.
 *
 * @throws EncodeError for everything that would not survive a round trip: functions, symbols, bigints outside of
 * -2^63 to 2^64 - 1, class instances (including Date, Map and Set), undefined inside an object or array, strings with a
 * lone surrogate, `__proto__` and symbol keys, circular references, and nesting deeper than 100 levels.
 */
export function encode(value: unknown, what = "value"): Uint8Array {
  return pack(value, what, /* mode */ 0);
}

/**
 * Like `encode`, but the next call overwrites the result, so copy it at once. Large values then need no new allocation.
 */
export function encodeIntoSharedBuffer(value: unknown, what = "value"): Uint8Array {
  return pack(value, what, RESET_BUFFER_MODE);
}

/** Like `encode`, for a value that will be sent inside `levels` arrays, which count toward the limit on nesting. */
export function encodeEnclosed(value: unknown, what: string, levels: number): Uint8Array {
  return pack(value, what, /* mode */ 0, levels);
}

/** `mode` holds msgpackr's flags. With 0, no later call overwrites the result. */
function pack(value: unknown, what: string, mode: number, depth = 0): Uint8Array {
  mustNormalize = false;
  room = ROOM_MARGIN;
  if (value !== undefined && !scanValue(value, depth)) {
    throw new EncodeError(
      findProblem(value, what, [], MAX_DEPTH - depth) ?? `${what} changed while it was being encoded`,
    );
  }

  if (mustNormalize) registerNegativeZero();
  const plain = mustNormalize ? normalize(value) : value;
  if (isPacking) return Buffer.from(packr.pack(plain, RESET_BUFFER_MODE));

  isPacking = true;
  try {
    if (room <= MAX_UNPOOLED_BYTES) return packr.pack(plain, mode);
    const view = packLarge(plain);
    return mode === RESET_BUFFER_MODE ? view : Buffer.from(view);
  } finally {
    isPacking = false;
  }
}

/** Returns a view that the next call overwrites. */
function packLarge(value: unknown): Uint8Array {
  const buffer = largeBuffers.take(room) as Buffer;
  packr.useBuffer(buffer);
  try {
    return packr.pack(value);
  } finally {
    packr.useBuffer(Buffer.allocUnsafeSlow(ARENA_BYTES));
    // Only this function takes from the pool, so the result stays intact until the next call.
    largeBuffers.release(buffer);
  }
}

/** Returns whether a value can be encoded. On the way, it sets `mustNormalize` and adds to `room`. */
function scanValue(value: unknown, depth: number): boolean {
  switch (typeof value) {
    case "number":
      if (value === 0 && Object.is(value, -0)) mustNormalize = true;
      return true;
    case "boolean":
      return true;
    case "string":
      room += ROOM_PER_CHAR * value.length;
      return isWellFormed(value);
    case "bigint":
      return fits64Bits(value);
    case "object":
      return value === null || scanContainer(value, depth);
    default:
      return false;
  }
}

function scanContainer(value: object, depth: number): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (isBytes(value)) {
    // A Uint8Array of another realm, as under a test runner's jsdom, fails `instanceof`.
    if (!(value instanceof Uint8Array)) mustNormalize = true;
    room += value.length;
    return true;
  }
  if (depth === MAX_DEPTH) return false;

  let isArray = prototype === Array.prototype;
  if (!isArray && prototype !== Object.prototype && prototype !== null) {
    isArray = isPlainArray(value);
    if (!isArray && !isPlainObject(value)) return false;
    // This is plain data of another realm, which msgpackr would take for an instance of a class.
    mustNormalize = true;
  }

  if (isArray) {
    const array = value as unknown[];
    room += ROOM_PER_VALUE * array.length;
    for (let i = 0; i < array.length; i++) {
      const element = array[i];
      // Numbers are most of what the protocols send, so they skip the call. A zero does not, because it may be -0.
      if (typeof element === "number" && element !== 0) continue;
      if (!scanValue(element, depth + 1)) return false;
    }
    return true;
  }

  for (const key of Object.keys(value)) {
    if (key === "__proto__" || !isWellFormed(key)) return false;
    room += 2 * ROOM_PER_VALUE + ROOM_PER_CHAR * key.length;
    if (!scanValue((value as Record<string, unknown>)[key], depth + 1)) return false;
  }
  return Object.getOwnPropertySymbols(value).length === 0;
}

/**
 * Returns whether a bigint fits MessagePack's int 64 or uint 64. Numbers never use these types, so they decode as
 * bigints.
 */
function fits64Bits(value: bigint): boolean {
  return value >= -(2n ** 63n) && value < 2n ** 64n;
}

/** Returns whether a string has no lone surrogate (ES2024, Node 20). V8 takes constant time for one-byte strings. */
export function isWellFormed(text: string): boolean {
  return (text as string & { isWellFormed(): boolean }).isWellFormed();
}

/**
 * The slow path of `scanValue`: describes the first value that cannot be encoded, or returns null. `at` is the path of
 * `value`, and `ancestors` are the arrays and objects that contain it.
 */
function findProblem(value: unknown, at: string, ancestors: object[], maxDepth: number): string | null {
  switch (typeof value) {
    case "number":
    case "boolean":
      return null;
    case "string":
      return isWellFormed(value) ? null : `${at} is a string with a lone surrogate, which UTF-8 cannot encode`;
    case "bigint":
      return fits64Bits(value) ? null : `${at} is a bigint that does not fit into 64 bits`;
    case "undefined":
      return `${at} is undefined; leave it out, or use null`;
    case "object":
      return value === null ? null : findContainerProblem(value, at, ancestors, maxDepth);
    default:
      return `${at} is a ${typeof value}; only plain data can be encoded`;
  }
}

function findContainerProblem(value: object, at: string, ancestors: object[], maxDepth: number): string | null {
  if (ancestors.includes(value)) return `${at} is a circular reference, which cannot be encoded`;
  if (isBytes(value)) return null;
  if (ancestors.length === maxDepth) return `${at} is nested more than ${maxDepth} levels deep`;

  const ancestorsOfChildren = [...ancestors, value];
  if (isPlainArray(value)) {
    for (const [i, element] of value.entries()) {
      const problem = findProblem(element, `${at}[${i}]`, ancestorsOfChildren, maxDepth);
      if (problem !== null) return problem;
    }
    return null;
  }

  if (!isPlainObject(value)) {
    const name: unknown = value.constructor?.name;
    return `${at} is an instance of ${String(name)}; only plain objects, arrays and Uint8Array can be encoded`;
  }
  for (const key of Object.keys(value)) {
    const path = /^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u.test(key) ? `${at}.${key}` : `${at}[${JSON.stringify(key)}]`;
    if (key === "__proto__") return `${at} has a key "__proto__", which cannot be encoded safely`;
    if (!isWellFormed(key)) return `the key ${path} has a lone surrogate, which UTF-8 cannot encode`;
    const problem = findProblem(value[key], path, ancestorsOfChildren, maxDepth);
    if (problem !== null) return problem;
  }
  const symbol = Object.getOwnPropertySymbols(value)[0];
  return symbol === undefined ? null : `${at} has the key ${String(symbol)}; symbols cannot be encoded`;
}

/** A placeholder for -0, which msgpackr would write as 0. Its extension writes a plain float 64 instead. */
class NegativeZero {}
const NEGATIVE_ZERO_BYTES = Uint8Array.of(0xcb, 0x80, 0, 0, 0, 0, 0, 0, 0);
let isExtensionRegistered = false;

/** Registers the extension only once it is needed, because msgpackr tests every byte string against every extension. */
function registerNegativeZero(): void {
  if (isExtensionRegistered) return;
  isExtensionRegistered = true;
  // msgpackr expects a type number. It is never written, because `writeNegativeZero` writes the whole value itself.
  const extension = { Class: NegativeZero, type: 0x7f, pack: writeNegativeZero };
  addExtension(extension);
}

/**
 * Copies validated data into this realm, and replaces each -0 with a `NegativeZero`. This is rare, so
 * it may be slow.
 */
function normalize(value: unknown): unknown {
  if (Object.is(value, -0)) return new NegativeZero();
  if (Array.isArray(value)) return Array.from(value, normalize);
  if (isBytes(value)) return new Uint8Array(value.buffer, value.byteOffset, value.length);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, normalize(field)]));
}

function writeNegativeZero(
  _value: NegativeZero,
  allocate: (size: number) => { target: Buffer; position: number },
): void {
  const { target, position } = allocate(NEGATIVE_ZERO_BYTES.length);
  target.set(NEGATIVE_ZERO_BYTES, position);
}

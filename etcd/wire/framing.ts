// Splits the body of an etcd request, which arrives in arbitrary chunks, into messages: gRPC frames or JSON objects.
// The limits are checked while the bytes arrive.

import { etcdError, EtcdError, Status } from "../errors.js";
import { Builder, MAX_DEPTH, type MessageLimits } from "./decoding.js";
import { decodeJson, invalidJson } from "./json-decode.js";
import { decodeProtobuf } from "./protobuf-decode.js";
import { FRAME_HEADER_BYTES } from "./protobuf-encode.js";
import type { Message, Type } from "./schema.js";

const NO_BYTES: Buffer = Buffer.alloc(0);

/**
 * Reserves the heap for decoding a message of this size and with at most this many fields. Returns false if there is no
 * room.
 */
export type Reserve = (bytes: number, fields: number) => boolean;
const ALWAYS: Reserve = () => true;

/** The bytes that have not been decoded yet. Messages that arrive whole are decoded from their chunk without a copy. */
export abstract class Deframer {
  /**
   * The encoded size of the message that the last call of `next` has decoded, or 0, and its number of fields or values.
   */
  lastBytes = 0;
  lastFields = 0;
  protected readonly type: Type;
  protected readonly limits: MessageLimits;
  protected bytes = NO_BYTES;
  protected start = 0;
  protected end = 0;
  /** Whether `bytes` is a chunk as it arrived, and not a copy. Such a chunk may be a small part of a network buffer. */
  #isBorrowed = false;

  constructor(type: Type, limits: MessageLimits) {
    this.type = type;
    this.limits = limits;
  }

  /**
   * Prepares to wait for more bytes, and returns the size of the buffer. It copies a chunk, so as not to pin what is
   * around it.
   */
  retain(): number {
    if (this.#isBorrowed) this.#moveTo(this.end - this.start);
    return this.bytes.length;
  }

  get isEmpty(): boolean {
    return this.start === this.end;
  }

  push(chunk: Buffer): void {
    if (this.isEmpty) return this.#use(chunk, chunk.length, true);
    if (this.end + chunk.length > this.bytes.length) this.#moveTo(2 * (this.end - this.start) + chunk.length);
    this.end += chunk.copy(this.bytes, this.end);
  }

  clear(): void {
    this.#use(NO_BYTES, 0, false);
  }

  #moveTo(capacity: number): void {
    const bytes = Buffer.allocUnsafeSlow(capacity);
    this.#use(bytes, this.bytes.copy(bytes, 0, this.start, this.end), false);
  }

  #use(bytes: Buffer, end: number, isBorrowed: boolean): void {
    this.#isBorrowed = isBorrowed;
    this.bytes = bytes;
    this.start = 0;
    this.end = end;
  }

  protected consume(count: number): void {
    this.start += count;
    if (this.isEmpty) this.clear();
  }

  /**
   * Returns the next message, or undefined if it is incomplete or `reserve` has refused it.
   * @throws EtcdError, after which the deframer is unusable.
   */
  abstract next(reserve?: Reserve): Message | undefined;

  /** Returns the error for a body that ends inside a message. */
  abstract truncated(): EtcdError;
}

export class GrpcDeframer extends Deframer {
  next(reserve = ALWAYS): Message | undefined {
    this.lastBytes = 0;
    const { bytes, start } = this;
    if (this.end - start < FRAME_HEADER_BYTES) return undefined;
    // A frame starts with a flag, which is 1 if the message is compressed and 0 if not, and a 32-bit length.
    if (bytes[start] === 1) {
      throw new EtcdError(Status.unimplemented, "kvraft: compressed messages are not supported; turn compression off");
    }
    if (bytes[start] !== 0) throw new EtcdError(Status.internal, `grpc: unexpected payload format ${bytes[start]}`);
    const length = bytes.readUInt32BE(start + 1);
    if (length > this.limits.bytes) throw etcdError("requestTooLarge");
    const end = start + FRAME_HEADER_BYTES + length;
    // A field takes at least two bytes.
    if (end > this.end || !reserve(length, Math.min(length / 2, this.limits.fields))) return undefined;
    this.consume((this.lastBytes = end - start));
    const builder = new Builder(this.limits);
    try {
      return decodeProtobuf(this.type, builder, bytes, start + FRAME_HEADER_BYTES, end);
    } finally {
      this.lastFields = builder.fields;
    }
  }

  truncated(): EtcdError {
    return new EtcdError(Status.internal, "grpc: the request ends before its message is complete");
  }
}

const QUOTE = 34;
const BACKSLASH = 92;
const COMMA = 44;
const MINUS = 45;
const ZERO = 48;
const NINE = 57;
const OPEN_OBJECT = 123;
const CLOSE_OBJECT = 125;
const OPEN_ARRAY = 91;
const CLOSE_ARRAY = 93;
const isWhitespace = (byte: number | undefined): boolean => byte === 32 || byte === 10 || byte === 13 || byte === 9;
/** An integer with this many characters may not be a safe integer. */
const LONG_INTEGER = 16;
/** JSON nests three levels for two messages: a transaction, its array of steps, and a step. */
const MAX_JSON_DEPTH = 1.5 * MAX_DEPTH;

/**
 * Splits a sequence of JSON objects. A scan of the bytes finds each object's end and bounds its depth and number of
 * values, before `JSON.parse` sees it. The scan also finds long integers, which are then quoted so that they keep all
 * their digits.
 */
export class JsonDeframer extends Deframer {
  /** The number of bytes of the current object that have been scanned. */
  #scanned = 0;
  #depth = 0;
  #values = 0;
  #isInString = false;
  /** The number of digits and minus signs that directly precede the next byte. */
  #digits = 0;
  /** The offsets in the current object at which long integers start and end. */
  #quotes: number[] = [];

  next(reserve = ALWAYS): Message | undefined {
    this.lastBytes = 0;
    if (this.#scanned === 0) {
      let at = this.start;
      while (at < this.end && isWhitespace(this.bytes[at])) at++;
      this.consume(at - this.start);
      if (this.isEmpty) return undefined;
      if (this.bytes[this.start] !== OPEN_OBJECT) throw invalidJson("a request must be an object");
    }
    const isComplete = (this.#scanned > 0 && this.#depth === 0) || this.#scan();
    if (this.#scanned > maxJsonBytes(this.limits)) throw etcdError("requestTooLarge");
    if (!isComplete || !reserve(this.#scanned, this.#values)) return undefined;
    const text = this.#text();
    this.consume((this.lastBytes = this.#scanned));
    this.lastFields = this.#values;
    this.#scanned = this.#values = 0;
    return decodeJson(this.type, parse(text), this.limits);
  }

  /** Continues the scan. Returns true at the end of the object. */
  #scan(): boolean {
    const { bytes, start, end } = this;
    let at = start + this.#scanned;
    while (at < end) {
      if (this.#isInString) {
        // After a backslash at the end of the bytes, `at` points behind the escaped byte, which has yet to arrive.
        while (at < end && bytes[at] !== QUOTE) at += bytes[at] === BACKSLASH ? 2 : 1;
        if (at >= end) break;
        this.#isInString = false;
      } else {
        this.#scanByte(bytes[at] as number, at - start);
      }
      at++;
      if (this.#depth === 0) break;
    }
    this.#scanned = at - start;
    return this.#depth === 0;
  }

  /** Scans a byte outside of strings. */
  #scanByte(byte: number, offset: number): void {
    if ((byte >= ZERO && byte <= NINE) || byte === MINUS) return void this.#digits++;
    if (this.#digits >= LONG_INTEGER) this.#noteLongDigits(offset - this.#digits, offset, byte);
    this.#digits = 0;
    if (byte === QUOTE) {
      this.#isInString = true;
    } else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) {
      this.#depth--;
    } else if (byte === COMMA || byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      if (byte !== COMMA) this.#depth++;
      if (++this.#values > this.limits.jsonValues || this.#depth > MAX_JSON_DEPTH) throw etcdError("tooManyOps");
    }
  }

  /** Marks a run of digits for quoting, unless it is part of a number with a fraction or an exponent. */
  #noteLongDigits(from: number, to: number, following: number): void {
    const neighbors = String.fromCharCode(this.bytes[this.start + from - 1] as number, following);
    if (/[.eE+]/.test(neighbors)) return;
    if (++this.#values > this.limits.jsonValues) throw etcdError("tooManyOps");
    this.#quotes.push(from, to);
  }

  #text(): string {
    let text = "";
    let from = this.start;
    for (const offset of this.#quotes.splice(0)) {
      text += `${this.bytes.toString("utf8", from, (from = this.start + offset))}"`;
    }
    return text + this.bytes.toString("utf8", from, this.start + this.#scanned);
  }

  truncated(): EtcdError {
    return invalidJson("the request ends before its object is complete");
  }
}

/** Returns the maximum size of a request in JSON. Base64 adds a third, and the rest is for names and whitespace. */
export function maxJsonBytes(limits: MessageLimits): number {
  return 2 * limits.bytes;
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw invalidJson((error as Error).message);
  }
}

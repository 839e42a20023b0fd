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
  /** The buffer. Its undecoded bytes are those from `start` up to `end`. */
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
   * Prepares to wait for more bytes. It copies a borrowed chunk, which would keep its whole network buffer from being
   * garbage-collected.
   */
  retain(): void {
    if (this.#isBorrowed) this.#copyToNewBuffer(this.end - this.start);
  }

  /** The size of the buffer. */
  get capacity(): number {
    return this.bytes.length;
  }

  get isEmpty(): boolean {
    return this.start === this.end;
  }

  push(chunk: Buffer): void {
    if (this.isEmpty) return this.#setBuffer(chunk, chunk.length, /* isBorrowed: */ true);

    if (this.end + chunk.length > this.bytes.length) this.#copyToNewBuffer(2 * (this.end - this.start) + chunk.length);
    this.end += chunk.copy(this.bytes, this.end);
  }

  clear(): void {
    this.#setBuffer(NO_BYTES, 0, /* isBorrowed: */ false);
  }

  #copyToNewBuffer(capacity: number): void {
    const bytes = Buffer.allocUnsafeSlow(capacity);
    const end = this.bytes.copy(bytes, 0, this.start, this.end);
    this.#setBuffer(bytes, end, /* isBorrowed: */ false);
  }

  #setBuffer(bytes: Buffer, end: number, isBorrowed: boolean): void {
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
    if (end > this.end) return undefined;
    // A field takes at least two bytes.
    const maxFields = Math.min(length / 2, this.limits.fields);
    const hasRoom = reserve(length, maxFields);
    if (!hasRoom) return undefined;

    // After `consume`, the local `bytes` still holds the frame.
    this.lastBytes = end - start;
    this.consume(this.lastBytes);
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
/**
 * `MAX_DEPTH` counts messages, and each nested transaction adds two: the transaction and the step that holds it. In
 * JSON the array of steps is a level too, so the same nesting takes 3 levels for every 2.
 */
const MAX_JSON_DEPTH = 1.5 * MAX_DEPTH;

/**
 * Splits a sequence of JSON objects. A scan of the bytes finds each object's end and bounds its depth and number of
 * values, before `JSON.parse` sees it. The scan also finds long integers, which are then quoted so that they keep all
 * their digits.
 */
export class JsonDeframer extends Deframer {
  /** The number of bytes of the current object that have been scanned. */
  #scanned = 0;
  /** The number of objects and arrays that are open. */
  #depth = 0;
  /** An estimate of the object's values: one for each comma, opening bracket and long integer. */
  #values = 0;
  #isInString = false;
  /** The number of digits and minus signs that directly precede the next byte. */
  #digits = 0;
  /** The offsets in the current object at which long integers start and end. */
  #quoteOffsets: number[] = [];

  next(reserve = ALWAYS): Message | undefined {
    this.lastBytes = 0;
    if (this.#scanned === 0) {
      let at = this.start;
      while (at < this.end && isWhitespace(this.bytes[at])) at++;
      this.consume(at - this.start);
      if (this.isEmpty) return undefined;
      if (this.bytes[this.start] !== OPEN_OBJECT) throw invalidJson("a request must be an object");
    }

    // The object may be complete already, if `reserve` refused it in an earlier call.
    if (!this.#isComplete) this.#scan();
    if (this.#scanned > maxJsonBytes(this.limits)) throw etcdError("requestTooLarge");
    if (!this.#isComplete) return undefined;
    const hasRoom = reserve(this.#scanned, this.#values);
    if (!hasRoom) return undefined;

    const text = this.#quotedText();
    this.consume(this.#scanned);
    this.lastBytes = this.#scanned;
    this.lastFields = this.#values;
    this.#scanned = this.#values = 0;
    return decodeJson(this.type, parse(text), this.limits);
  }

  /** Whether the scan has passed the object's closing brace. */
  get #isComplete(): boolean {
    return this.#scanned > 0 && this.#depth === 0;
  }

  /** Continues the scan, up to the end of the object or of the bytes that have arrived. */
  #scan(): void {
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
  }

  /** Scans a byte outside of strings. */
  #scanByte(byte: number, offset: number): void {
    const isDigitOrMinus = (byte >= ZERO && byte <= NINE) || byte === MINUS;
    if (isDigitOrMinus) {
      this.#digits++;
      return;
    }

    // Any other byte ends the run of digits.
    if (this.#digits >= LONG_INTEGER) this.#noteLongDigits(offset - this.#digits, offset, byte);
    this.#digits = 0;

    if (byte === QUOTE) {
      this.#isInString = true;
    } else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) {
      this.#depth--;
    } else if (byte === COMMA || byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      if (byte !== COMMA) this.#depth++;
      this.#values++;
      if (this.#values > this.limits.jsonValues || this.#depth > MAX_JSON_DEPTH) throw etcdError("tooManyOps");
    }
  }

  /** Marks a run of digits for quoting, unless it is part of a number with a fraction or an exponent. */
  #noteLongDigits(from: number, to: number, following: number): void {
    const neighbors = String.fromCharCode(this.bytes[this.start + from - 1] as number, following);
    if (/[.eE+]/.test(neighbors)) return;

    // A long integer counts as an extra value, so the limit on values also bounds `#quoteOffsets`.
    this.#values++;
    if (this.#values > this.limits.jsonValues) throw etcdError("tooManyOps");
    this.#quoteOffsets.push(from, to);
  }

  /** Returns the scanned object as text, with its long integers in quotes. It empties `#quoteOffsets`. */
  #quotedText(): string {
    let text = "";
    let from = this.start;
    for (const offset of this.#quoteOffsets.splice(0)) {
      const to = this.start + offset;
      text += `${this.bytes.toString("utf8", from, to)}"`;
      from = to;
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

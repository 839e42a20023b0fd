// Encodes a message as a gRPC frame: a zero byte, a 32-bit length, and the protobuf.
//
// A small message is written in one pass into a shared scratch buffer, and its lengths are patched in afterwards. A large one is
// sent while it is being encoded, so a first pass computes its lengths. Both passes run in slices, and leave the scratch buffer empty
// between them. protobufjs's writer can do neither, as it keeps a whole message in memory.

import type { Int64 } from "../../kvraft/internal.js";
import { EtcdError, Status } from "../errors.js";
import { isDefault, Kind, NO_ITEMS, TYPES, type Field, type Message, type Type } from "./schema.js";
import { ELEMENT_WORK, isLarge, SLICE_WORK, type Slices } from "./slices.js";

export const FRAME_HEADER_BYTES = 5;
/** gRPC's clients accept no larger message. */
const MAX_RESPONSE_BYTES = 2 ** 31 - 1;
/** A tag and a varint take at most this many bytes. */
const MAX_FIELD_HEAD_BYTES = 12;
/** A loop copies a string of up to this length faster than a call into Node does. */
const SHORT_STRING = 32;
const NO_BYTES = Buffer.alloc(0);

const SCRATCH = Buffer.allocUnsafeSlow(2 * SLICE_WORK);
/** `SCRATCH`, or a larger buffer while a large value is being written. */
let out = SCRATCH;
let at = 0;

/** Returns the frame of a message, or its slices if it is large. */
export function encodeFrame(type: Type, message: object): Buffer | Slices {
  if (isLarge(type, message)) return sliceFrame(type, message as Message);
  at = FRAME_HEADER_BYTES;
  writeMessage(type, message as Message);
  writeFrameHeader(at - FRAME_HEADER_BYTES);
  return take();
}

function writeFrameHeader(length: number): void {
  out[0] = 0;
  out.writeUInt32BE(length, 1);
}

/** Returns a copy of the bytes written, and empties the scratch buffer. */
function take(): Buffer {
  const bytes = Buffer.allocUnsafe(at);
  out.copy(bytes, 0, 0, at);
  reset();
  return bytes;
}

function reset(): void {
  out = SCRATCH;
  at = 0;
}

function reserve(bytes: number): void {
  if (at + bytes <= out.length) return;
  const larger = Buffer.allocUnsafeSlow(at + bytes + SLICE_WORK);
  out.copy(larger, 0, 0, at);
  out = larger;
}

function writeMessage(type: Type, message: Message): void {
  for (const field of type.fields) {
    const value = message[field.property];
    if (isDefault(value)) continue;
    if (!field.isRepeated) writeField(field, value);
    else if (field.type === TYPES.WatchEvent) writeEvents(field, value as unknown[]);
    else for (const item of value as unknown[]) writeField(field, item);
  }
}

/** The watchers of a change get the same array of events, one after another. Its encoding is cached from the second one on. */
let lastEvents: unknown;
let lastEventBytes: Uint8Array | undefined;

function writeEvents(field: Field, events: readonly unknown[]): void {
  if (events === lastEvents && lastEventBytes !== undefined) return writeBytes(lastEventBytes);
  const start = at;
  for (const event of events) writeField(field, event);
  lastEventBytes = events === lastEvents ? Buffer.from(out.subarray(start, at)) : undefined;
  lastEvents = events;
}

function writeBytes(bytes: Uint8Array): void {
  reserve(bytes.length);
  out.set(bytes, at);
  at += bytes.length;
}

function writeField({ tag, kind, type }: Field, value: unknown): void {
  reserve(MAX_FIELD_HEAD_BYTES);
  writeVarint(tag);
  if (type !== undefined) writeNested(type, value as Message);
  else if (kind === Kind.bool) out[at++] = 1;
  else if (kind < Kind.key) writeInteger(value as Int64);
  else if (typeof value === "string") writeString(value, kind === Kind.key);
  else {
    writeVarint((value as Uint8Array).length);
    writeBytes(value as Uint8Array);
  }
}

/** Leaves one byte for the length, and moves the message if the length needs more. */
function writeNested(type: Type, message: Message): void {
  const start = ++at;
  writeMessage(type, message);
  const length = at - start;
  if (length >= 128) {
    const extra = varintBytes(length) - 1;
    reserve(extra);
    out.copyWithin(start + extra, start, at);
  }
  at = start - 1;
  writeVarint(length);
  at += length;
}

function writeString(text: string, isLatin1: boolean): void {
  const length = isLatin1 ? text.length : Buffer.byteLength(text);
  writeVarint(length);
  reserve(length);
  if (length !== text.length) at += out.write(text, at, length, "utf8");
  else if (length > SHORT_STRING) at += out.write(text, at, length, "latin1");
  else for (let i = 0; i < length; i++) out[at++] = text.charCodeAt(i);
}

/** Writes a non-negative safe integer. */
function writeVarint(value: number): void {
  let rest = value;
  for (; rest > 0x7fffffff; rest = Math.floor(rest / 128)) out[at++] = (rest & 127) | 128;
  for (; rest > 127; rest >>>= 7) out[at++] = (rest & 127) | 128;
  out[at++] = rest;
}

const INT64 = new DataView(new ArrayBuffer(8));

function writeInteger(value: Int64): void {
  if (typeof value === "number" && value >= 0) return writeVarint(value);
  INT64.setBigUint64(0, BigInt(value));
  let high = INT64.getUint32(0);
  let low = INT64.getUint32(4);
  for (; high !== 0; high >>>= 7) {
    out[at++] = (low & 127) | 128;
    low = ((low >>> 7) | (high << 25)) >>> 0;
  }
  writeVarint(low);
}

function varintBytes(value: number): number {
  let bytes = 1;
  for (let limit = 128; value >= limit; limit *= 128) bytes++;
  return bytes;
}

// ---- large messages ---------------------------------------------------------------------------------------------------------------

interface Progress {
  /** The encoded sizes of the large nested messages. */
  readonly sizes: Map<unknown, number>;
  /** The work done in the current slice. */
  work: number;
}

function* sliceFrame(type: Type, message: Message): Slices {
  const progress: Progress = { sizes: new Map(), work: 0 };
  const length = yield* measure(type, message, progress);
  if (length > MAX_RESPONSE_BYTES) {
    const text = `kvraft: the response has ${length} bytes, more than gRPC can carry; read it in pages with a limit`;
    throw new EtcdError(Status.resourceExhausted, text);
  }
  writeFrameHeader(length);
  at = FRAME_HEADER_BYTES;
  yield* writeSlices(type, message, progress);
  yield take();
}

function itemsOf(field: Field, message: Message): readonly unknown[] {
  const value = message[field.property];
  return isDefault(value) ? NO_ITEMS : field.isRepeated ? (value as unknown[]) : [value];
}

/** Returns the encoded size of a message. It measures the small parts by writing and discarding them. */
function* measure(type: Type, message: Message, progress: Progress): Generator<Buffer, number, void> {
  let size = 0;
  for (const field of type.fields) {
    for (const item of itemsOf(field, message)) {
      if (isLarge(field.type, item)) {
        const inner = yield* measure(field.type, item as Message, progress);
        progress.sizes.set(item, inner);
        size += varintBytes(field.tag) + varintBytes(inner) + inner;
        continue;
      }
      reset();
      writeField(field, item);
      size += at;
      progress.work += at + ELEMENT_WORK;
      if (progress.work < SLICE_WORK) continue;
      progress.work = 0;
      yield NO_BYTES;
    }
  }
  return size;
}

function* writeSlices(type: Type, message: Message, progress: Progress): Slices {
  for (const field of type.fields) {
    for (const item of itemsOf(field, message)) {
      const size = field.type?.hasLists ? progress.sizes.get(item) : undefined;
      if (size !== undefined) {
        reserve(MAX_FIELD_HEAD_BYTES);
        writeVarint(field.tag);
        writeVarint(size);
        yield* writeSlices(field.type as Type, item as Message, progress);
        continue;
      }
      const start = at;
      writeField(field, item);
      progress.work += at - start + ELEMENT_WORK;
      if (progress.work < SLICE_WORK) continue;
      progress.work = 0;
      yield take();
      // Another message may have used the scratch buffer in between, and not have taken its bytes.
      reset();
    }
  }
}

// Decodes protobuf with protobufjs's reader. Its generated decoders cannot count elements, and would need a second pass
// to convert keys, values and 64-bit integers.

import protobuf, { type Long, type Reader } from "protobufjs/light.js";

import type { Int64 } from "../../kvraft/internal.js";
import { EtcdError, Status } from "../errors.js";
import { integerOf, valueOf, type Builder } from "./decoding.js";
import { Kind, type Field, type Message, type Type } from "./schema.js";

const LENGTH_DELIMITED = 2;
const START_GROUP = 3;

/** Decodes the bytes from `start` to before `end`. The result does not refer to `bytes`. @throws EtcdError */
export function decodeProtobuf(type: Type, builder: Builder, bytes: Buffer, start: number, end: number): Message {
  const reader = new protobuf.Reader(bytes);
  reader.pos = start;
  reader.len = end;
  try {
    return readMessage(reader, type, builder, 1);
  } catch (error) {
    if (error instanceof EtcdError) throw error;
    throw new EtcdError(Status.internal, `grpc: error unmarshalling request: ${(error as Error).message}`);
  }
}

/** Reads fields up to `reader.len`. */
function readMessage(reader: Reader, type: Type, builder: Builder, depth: number): Message {
  const message = builder.create(type, depth);
  while (reader.pos < reader.len) {
    builder.countField();
    const tag = reader.uint32();
    const wireType = tag & 7;
    const field = type.byNumber[tag >>> 3];
    // The cases are: a known field, an unknown field (a tag below 8 has the invalid number 0), and a packed repeated
    // field.
    if (field?.tag === tag) {
      builder.set(type, message, field, readValue(reader, field, builder, depth));
    } else if (field === undefined && tag >= 8 && wireType !== START_GROUP) {
      reader.skipType(wireType);
    } else if (field?.isRepeated && wireType === LENGTH_DELIMITED) {
      const outerEnd = enter(reader);
      while (reader.pos < reader.len) builder.set(type, message, field, readValue(reader, field, builder, depth));
      reader.len = outerEnd;
    } else {
      throw new Error(`field ${tag >>> 3} of ${type.name} has the wrong wire type ${wireType}`);
    }
  }
  return message;
}

/** Reads a length, and returns the position at which that many bytes end. */
function readEnd(reader: Reader): number {
  const end = reader.uint32() + reader.pos;
  if (end > reader.len) throw new Error("a field is longer than its message");
  return end;
}

/** Confines the reader to a length-delimited field. Returns the previous end, for the caller to restore. */
function enter(reader: Reader): number {
  const outerEnd = reader.len;
  reader.len = readEnd(reader);
  return outerEnd;
}

function readValue(reader: Reader, { kind, type }: Field, builder: Builder, depth: number): unknown {
  if (kind === Kind.bool) return reader.bool();
  if (kind === Kind.enum) return reader.int32();
  // The remaining kinds before `key` are the integers.
  if (kind < Kind.key) return integerOfLong(kind, reader.int64());
  if (type !== undefined) {
    const outerEnd = enter(reader);
    const message = readMessage(reader, type, builder, depth + 1);
    reader.len = outerEnd;
    return message;
  }
  const end = readEnd(reader);
  const start = reader.pos;
  const bytes = reader.buf as Buffer;
  reader.pos = end;
  if (kind === Kind.value) return valueOf(bytes.subarray(start, end));
  return bytes.toString(kind === Kind.key ? "latin1" : "utf8", start, end);
}

function integerOfLong(kind: Kind, { low, high }: Long): Int64 {
  if (high === 0) return low >>> 0;
  return integerOf(kind, (BigInt(kind === Kind.uid ? high >>> 0 : high) << 32n) + BigInt(low >>> 0));
}

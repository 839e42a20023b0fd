// The parts that the protobuf and JSON decoders of etcd requests share: the limits that bound their CPU time, and the
// conversion of values and integers to the types of ../messages.ts.

import { isUtf8 } from "node:buffer";

import { MAX_TXN_DEPTH, MAX_TXN_STEPS, type Int64, type Value } from "../../kvraft/internal.js";
import { etcdError } from "../errors.js";
import { MAX_REQUEST_BYTES } from "../rpc.js";
import { Kind, NO_ITEMS, type Field, type Message, type Type } from "./schema.js";

/** The limits for one message. */
export interface MessageLimits {
  /** Maximum encoded size in protobuf. In JSON, it limits the keys, values and strings after decoding. */
  readonly bytes: number;
  /** Maximum elements of all repeated fields together. */
  readonly elements: number;
  /** Maximum protobuf fields, including unknown and duplicate ones. */
  readonly fields: number;
  /** Maximum JSON values. `JSON.parse` is slow on many distinct names, so this limit is lower. */
  readonly jsonValues: number;
}

/** The slowest request within these limits takes about 20 ms to decode. */
export const REQUEST_LIMITS: MessageLimits = {
  bytes: MAX_REQUEST_BYTES,
  elements: MAX_TXN_STEPS,
  fields: 8 * MAX_TXN_STEPS,
  jsonValues: 3 * MAX_TXN_STEPS,
};

/** The limits for the requests that are read before the caller has authenticated. */
export const LOGIN_LIMITS: MessageLimits = { bytes: 8192, elements: 0, fields: 64, jsonValues: 64 };

/** Each level of transactions nests two messages. The rest is for the header and keys of a response. */
export const MAX_DEPTH = 2 * MAX_TXN_DEPTH + 2;

/** Builds the messages of one request, and counts them against the limits. */
export class Builder {
  /** The number of fields so far. */
  fields = 0;
  /** The number of elements that repeated fields may still add. */
  #elements: number;
  readonly #maxFields: number;

  constructor(limits: MessageLimits) {
    this.#elements = limits.elements;
    this.#maxFields = limits.fields;
  }

  create(type: Type, depth: number): Message {
    if (depth > MAX_DEPTH) throw etcdError("tooManyOps");
    return { ...type.defaults };
  }

  countField(): void {
    if (++this.fields > this.#maxFields) throw etcdError("tooManyOps");
  }

  /** Sets a field, or appends to a repeated one. The last member of a oneof wins. */
  set(type: Type, message: Message, field: Field, value: unknown): void {
    const { property } = field;
    if (field.isRepeated) {
      if (--this.#elements < 0) throw etcdError("tooManyOps");
      if (message[property] === NO_ITEMS) {
        message[property] = [value];
      } else {
        (message[property] as unknown[]).push(value);
      }
      return;
    }
    if (field.isOneof) {
      for (const other of type.fields) if (other.isOneof) message[other.property] = type.defaults[other.property];
    }
    message[property] = value;
  }
}

/**
 * Returns text if the bytes are valid UTF-8. Otherwise it copies them, so that the store does not pin a network buffer.
 */
export function valueOf(bytes: Buffer): Value {
  return isUtf8(bytes) ? bytes.toString() : new Uint8Array(bytes);
}

/** Returns a safe integer as a number. Beyond that range, an id stays a bigint and any other integer is clamped. */
export function integerOf(kind: Kind, value: bigint): Int64 {
  const number = Number(value);
  if (Number.isSafeInteger(number)) return number;
  return kind === Kind.int ? Math.sign(number) * Number.MAX_SAFE_INTEGER : value;
}

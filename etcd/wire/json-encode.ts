// Encodes messages as etcd's JSON gateway does: 64-bit integers as strings, bytes in base64, enums by name, and no
// defaults.

import type { Int64 } from "../../kvraft/internal.js";
import { isDefault, Kind, TYPES, type Field, type Message, type Type } from "./schema.js";
import { ELEMENT_WORK, isLarge, SLICE_WORK, type Slices } from "./slices.js";

/** Returns a message's JSON between `before` and `after`, or its slices if it is large. */
export function encodeJson(type: Type, message: object, before = "", after = ""): Buffer | Slices {
  if (isLarge(type, message)) return sliceJson(type, message as Message, before, after);
  return Buffer.from(before + messageText(type, message as Message) + after);
}

function isAbsent(field: Field, value: unknown): boolean {
  return isDefault(value) || (field.isRepeated && (value as unknown[]).length === 0);
}

function messageText(type: Type, message: Message): string {
  let text = "";
  for (const field of type.fields) {
    const value = message[field.property];
    if (isAbsent(field, value)) continue;
    text += `${text === "" ? "" : ","}"${field.name}":`;
    text += field.isRepeated ? listText(field, value as unknown[]) : valueText(field, value);
  }
  return `{${text}}`;
}

/**
 * The watchers of a change get the same array of events, one after another, so the text of the last array is cached.
 */
let lastEvents: unknown;
let lastEventsText = "";

function listText(field: Field, items: readonly unknown[]): string {
  if (items === lastEvents) return lastEventsText;
  const text = `[${items.map((item) => valueText(field, item)).join()}]`;
  if (field.type === TYPES.WatchEvent) {
    lastEvents = items;
    lastEventsText = text;
  }
  return text;
}

function valueText({ kind, type, names }: Field, value: unknown): string {
  if (type !== undefined) return messageText(type, value as Message);
  if (kind === Kind.bool) return "true";
  if (kind === Kind.string) return JSON.stringify(value);
  if (kind === Kind.enum) return JSON.stringify(names[value as number] ?? value);
  if (kind === Kind.uint32) return String(value);
  if (kind === Kind.uid && (value as Int64) < 0) return `"${BigInt.asUintN(64, BigInt(value as Int64))}"`;
  // The remaining kinds before `key` are the 64-bit integers.
  if (kind < Kind.key) return `"${value as Int64}"`;
  if (typeof value === "string") {
    return `"${Buffer.from(value, kind === Kind.key ? "latin1" : "utf8").toString("base64")}"`;
  }
  const { buffer, byteOffset, length } = value as Uint8Array;
  return `"${Buffer.from(buffer, byteOffset, length).toString("base64")}"`;
}

/** The text of the current slice, and the number of elements in it. */
interface Slice {
  text: string;
  elements: number;
}

function* sliceJson(type: Type, message: Message, before: string, after: string): Slices {
  const slice = { text: before, elements: 0 };
  yield* writeSlices(type, message, slice);
  yield Buffer.from(slice.text + after);
}

function* writeSlices(type: Type, message: Message, slice: Slice): Slices {
  slice.text += "{";
  let comma = "";
  for (const field of type.fields) {
    const value = message[field.property];
    if (isAbsent(field, value)) continue;
    slice.text += `${comma}"${field.name}":${field.isRepeated ? "[" : ""}`;
    comma = "";
    for (const item of field.isRepeated ? (value as unknown[]) : [value]) {
      slice.text += comma;
      comma = ",";
      if (isLarge(field.type, item)) {
        yield* writeSlices(field.type, item as Message, slice);
      } else {
        slice.text += valueText(field, item);
      }
      if (slice.text.length + ++slice.elements * ELEMENT_WORK < SLICE_WORK) continue;
      const bytes = Buffer.from(slice.text);
      slice.text = "";
      slice.elements = 0;
      yield bytes;
    }
    if (field.isRepeated) slice.text += "]";
  }
  slice.text += "}";
}

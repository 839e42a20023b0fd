// Time slicing, so that large etcd messages do not block the event loop. This file decides whether a message is small
// enough to be encoded at once, and makes the scheduler for the slices of larger ones.
//
// Work is measured in bytes, plus a fixed amount for each message or element.

import { FairSlicer } from "../../runtime/index.js";
import { Kind, type Field, type Message, type Type } from "./schema.js";

/** The work of one slice, which takes a few milliseconds at most. */
export const SLICE_WORK = 256 << 10;
export const ELEMENT_WORK = 64;
/** A message with more work than this is encoded in slices. */
const MAX_SMALL_WORK = 64 << 10;

/** The encoding of a large message. Each step is one slice of work, and its output may be empty. */
export type Slices = Generator<Buffer, void, void>;

/** Whether a message needs slices. It looks at a bounded part of the message. */
export function isLarge(type: Type | undefined, message: unknown): type is Type {
  return type !== undefined && type.hasLists && workLeft(type, message as Message, MAX_SMALL_WORK) < 0;
}

function workLeft(type: Type, message: Message, budget: number): number {
  let left = budget;
  for (const field of type.fields) {
    // The kinds before `key` are numbers and booleans, whose size is negligible.
    if (field.kind < Kind.key) continue;
    const value = message[field.property];
    if (!value) continue;
    if (!field.isRepeated) {
      left = workLeftAfter(field, value, left);
    } else if (!Array.isArray(value)) {
      // A list that is not an array is lazy: it makes its elements on demand. Such a list is long, and making its
      // elements only to weigh them would cost more than slices do.
      return -1;
    } else {
      for (const item of value) if ((left = workLeftAfter(field, item, left - ELEMENT_WORK)) < 0) break;
    }
    if (left < 0) break;
  }
  return left;
}

function workLeftAfter({ type }: Field, value: unknown, left: number): number {
  return type === undefined ? left - (value as string).length : workLeft(type, value as Message, left);
}

/**
 * Counts the elements of all arrays, without visiting those that cannot contain further ones. A lazy list has none yet.
 */
export function countElements(type: Type, message: Message): number {
  let count = 0;
  for (const field of type.fields) {
    const value = message[field.property];
    if (!value) continue;
    const items = (field.isRepeated ? value : [value]) as Message[];
    if (field.isRepeated && Array.isArray(items)) count += items.length;
    if (field.type?.hasLists) for (const item of items) count += countElements(field.type, item);
  }
  return count;
}

/**
 * Returns a slicer for many calls to share. Its turns are immediates, because a timer would add a millisecond to each
 * slice.
 */
export function makeWireSlicer(): FairSlicer {
  return new FairSlicer(SLICE_WORK, (run) => {
    const immediate = setImmediate(run);
    return () => clearImmediate(immediate);
  });
}

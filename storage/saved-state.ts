// An incrementally encoded copy of a value, for `Persister.save` (persister.ts). `Persister` is the in-memory storage
// for the Raft that a student writes in the labs of MIT's distributed systems course.
//
// Such a Raft saves its whole state, such as { term, vote, log }, for each new entry. Encoding the whole log each time
// would take most of a lab's time. So the elements of a long array, such as `log`, are encoded one by one, and only if
// they differ from the last save. Elements are compared by value, because the caller may change them in place.
//
// The size, and any error, are the same as if `encode` had encoded the whole value as MessagePack.

import { decode, encode, isBytes } from "../runtime/index.js";

/** An array with at least this many elements is long. Any other is encoded with the rest of the state. */
const MIN_LONG_ARRAY = 16;
/** Returns the size of MessagePack's header for a long array. */
const headerBytes = (length: number): number => (length < 65_536 ? 3 : 5);

/**
 * A private copy of an object: its keys and values in turn, in the object's order. Comparing with it needs no lookups.
 */
class Fields {
  readonly pairs: readonly unknown[];

  constructor(object: object) {
    this.pairs = Object.entries(object).flatMap(([key, value]) => [key, copyOf(value)]);
  }
}

function copyOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (isBytes(value)) return new Uint8Array(value);
  return Array.isArray(value) ? value.map(copyOf) : new Fields(value);
}

function isSame(value: unknown, copy: unknown): boolean {
  if (typeof value !== "object" || value === null) return Object.is(value, copy);
  if (copy instanceof Fields) {
    const { pairs } = copy;
    let at = 0;
    for (const key in value) {
      if (key !== pairs[at] || !isSame((value as Record<string, unknown>)[key], pairs[at + 1])) return false;
      at += 2;
    }
    // The value must still be a plain object. This tests its constructor, because `isPlain` would triple the time of a
    // comparison.
    return at === pairs.length && value.constructor === Object;
  }
  if (Array.isArray(copy)) {
    return Array.isArray(value) && value.length === copy.length && copy.every((item, i) => isSame(value[i], item));
  }
  return isBytes(copy) && isBytes(value) && Buffer.compare(value, copy) === 0;
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/** Returns null for anything but an array or a plain object. */
function shallowCopyOf(value: unknown): object | null {
  if (Array.isArray(value)) return [...(value as unknown[])];
  return isPlain(value) ? { ...value } : null;
}

interface Element {
  readonly copy: unknown;
  readonly bytes: Uint8Array;
}

/** An immutable copy of a saved value. */
export class SavedState {
  /** The length of `encoded()`. */
  readonly size: number;
  /** The encoded value, in which each long array is empty. */
  readonly #rest: Uint8Array;
  /** The long arrays by their field. */
  readonly #arrays = new Map<string, readonly Element[]>();

  /** Copies `state`, and reuses the unchanged elements of `previous`, the last save. @throws EncodeError */
  constructor(state: unknown, previous: SavedState | null) {
    try {
      // The long arrays are emptied in this copy. If the state is itself an array, its indices serve as its fields. A
      // state that cannot be copied is encoded whole.
      const rest = shallowCopyOf(state);

      let size = 0;
      for (const [field, value] of Object.entries(rest ?? {})) {
        if (!Array.isArray(value) || value.length < MIN_LONG_ARRAY) continue;
        const previousElements = (previous && previous.#arrays.get(field)) ?? [];
        const elements = elementsOf(value, previousElements);
        this.#arrays.set(field, elements);
        Reflect.set(rest!, field, []);

        // The empty array in `rest` already counts for one byte of the header.
        size += headerBytes(elements.length) - 1;
        for (const { bytes } of elements) size += bytes.length;
      }

      this.#rest = encode(rest ?? state, "state");
      this.size = size + this.#rest.length;
    } catch (error) {
      // An element's error has only the path within that element. Encoding the whole state throws it with the full
      // path.
      encode(state, "state");
      throw error;
    }
  }

  encoded(): Uint8Array {
    if (this.#arrays.size === 0) return this.#rest;
    const state = decode(this.#rest) as Record<string, unknown>;
    for (const [field, elements] of this.#arrays) state[field] = elements.map(({ bytes }) => decode(bytes));
    return encode(state, "state");
  }
}

function elementsOf(values: readonly unknown[], before: readonly Element[]): Element[] {
  const elements = before.slice(0, values.length);
  for (let i = 0; i < values.length; i++) {
    const value = values[i];
    if (i < elements.length && isSame(value, elements[i]!.copy)) continue;

    // In the state, an element lies two levels deep, as in `state.log[i]`. Wrap it in two arrays, so that `encode`
    // checks it as it would there. Then cut off the arrays' headers, which take one byte each.
    const bytes = new Uint8Array(encode([[value]]).subarray(2));
    elements[i] = { bytes, copy: copyOf(value) };
  }
  return elements;
}

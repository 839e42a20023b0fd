// The copy that `Persister.save` keeps of the state of a student's Raft in the MIT labs. Such a Raft saves its whole
// log for each new entry, and encoding the log each time takes most of a lab's time. So the elements of long arrays are
// encoded one by one, and only if they differ from the last save. Elements are compared by value, because the caller
// may change them in place. Sizes and errors are those of `encode`.
import { decode, encode, isBytes } from "../runtime/index.js";

/** A shorter array is encoded with the rest of the state. MessagePack's header of a longer one has 3 or 5 bytes. */
const MIN_LENGTH = 16;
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
    // This tests the constructor, because calling `isPlain` would triple the time of a comparison.
    return at === pairs.length && value.constructor === Object;
  }
  if (Array.isArray(copy)) {
    return Array.isArray(value) && value.length === copy.length && copy.every((item, i) => isSame(value[i], item));
  }
  return isBytes(copy) && isBytes(value) && Buffer.compare(value, copy) === 0;
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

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

  /** @throws EncodeError */
  constructor(state: unknown, before: SavedState | null) {
    try {
      const rest = Array.isArray(state) ? [...(state as unknown[])] : isPlain(state) ? { ...state } : null;
      let size = 0;
      for (const [field, value] of Object.entries(rest ?? {})) {
        if (!Array.isArray(value) || value.length < MIN_LENGTH) continue;
        const elements = elementsOf(value, (before && before.#arrays.get(field)) ?? []);
        this.#arrays.set(field, elements);
        Reflect.set(rest!, field, []);
        size += headerBytes(elements.length) - 1;
        for (const { bytes } of elements) size += bytes.length;
      }
      this.#rest = encode(rest ?? state, "state");
      this.size = size + this.#rest.length;
    } catch (error) {
      // This throws the error with the whole path of the value.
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
    // Two arrays around the value give it the depth and the checks that it has in the state. Each takes one byte.
    const bytes = new Uint8Array(encode([[value]]).subarray(2));
    elements[i] = { bytes, copy: copyOf(value) };
  }
  return elements;
}

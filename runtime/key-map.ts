// A Map and a Set for users' keys, which keeps them from V8's hash tables if those would be slow.
//
// V8 hashes a long string by its length alone, so in a plain Map all long keys of one length collide. Node 26 also interns every
// string that a Map looks up. Millions of keys can pass through small maps between two full garbage collections, and cleaning them
// out of V8's string table is one long pause. So long keys, and all keys of a small map, are boxed: a binary search finds an object
// that stands for the key, and the Map hashes that object.

/** The longest string that V8 hashes by its content. */
export const MAX_HASHED_LENGTH = 16_383;
/** A larger map takes further short keys as they are, because inserting a box takes linear time. */
const MAX_SMALL_SIZE = 1024;

interface Box {
  readonly text: string;
}

/** No map holds this box. */
const ABSENT: Box = { text: "" };

/** Like a Map, it iterates in insertion order. */
export class KeyMap<V> {
  readonly #map = new Map<string | Box, V>();
  /** The boxes, sorted by their keys. */
  #boxes: Box[] = [];

  constructor(entries?: Iterable<readonly [string, V]>) {
    if (entries !== undefined) for (const [key, value] of entries) this.set(key, value);
  }

  get size(): number {
    return this.#map.size;
  }

  has(key: string): boolean {
    return this.#map.has(this.#find(key));
  }

  get(key: string): V | undefined {
    return this.#map.get(this.#find(key));
  }

  set(key: string, value: V): this {
    const at = this.#positionOf(key);
    const found = this.#find(key, at);
    this.#map.set(found === ABSENT ? this.#admit(key, at) : found, value);
    return this;
  }

  delete(key: string): boolean {
    const at = this.#positionOf(key);
    const found = this.#find(key, at);
    if (found === this.#boxes[at]) this.#boxes.splice(at, 1);
    return this.#map.delete(found);
  }

  clear(): void {
    this.#map.clear();
    this.#boxes = [];
  }

  *keys(): Generator<string, void> {
    for (const key of this.#map.keys()) yield textOf(key);
  }

  values(): MapIterator<V> {
    return this.#map.values();
  }

  *[Symbol.iterator](): Generator<[string, V], void> {
    for (const [key, value] of this.#map) yield [textOf(key), value];
  }

  /** Returns the key's box if it has one, the key itself if the Map may hold it so, and otherwise `ABSENT`. */
  #find(key: string, at = this.#positionOf(key)): string | Box {
    const box = this.#boxes[at];
    if (box?.text === key) return box;
    const hasPlainKeys = this.#map.size > this.#boxes.length;
    return hasPlainKeys && key.length <= MAX_HASHED_LENGTH ? key : ABSENT;
  }

  /** Returns what will stand for a new key in the Map. */
  #admit(key: string, at: number): string | Box {
    if (this.size >= MAX_SMALL_SIZE && key.length <= MAX_HASHED_LENGTH) return key;
    const box = { text: key };
    this.#boxes.splice(at, 0, box);
    return box;
  }

  /** Binary search: returns the index of the first box whose key is not smaller. */
  #positionOf(key: string): number {
    const boxes = this.#boxes;
    let low = 0;
    for (let high = boxes.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((boxes[middle] as Box).text < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

function textOf(key: string | Box): string {
  return typeof key === "string" ? key : key.text;
}

/** Like a Set, it iterates in insertion order. */
export class KeySet extends KeyMap<string> {
  constructor(keys: Iterable<string> = []) {
    super();
    for (const key of keys) this.add(key);
  }

  add(key: string): this {
    return this.set(key, key);
  }
}

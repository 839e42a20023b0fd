// A Map and a Set for strings whose length a caller chooses.
//
// V8 hashes a long string by its length alone, so in a plain Map all long keys of one length collide, and each lookup compares its
// key with all of them. Here a binary search finds an object that stands for the long key, and the Map hashes that object.

/** The longest string that V8 hashes by its content. */
export const MAX_HASHED_LENGTH = 16_383;

interface LongKey {
  readonly text: string;
}

/** Like a Map, it iterates in insertion order. */
export class KeyMap<V> {
  readonly #map = new Map<string | LongKey, V>();
  /** The long keys, sorted. */
  #long: LongKey[] | undefined;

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
    this.#map.set(key.length <= MAX_HASHED_LENGTH ? key : this.#intern(key), value);
    return this;
  }

  delete(key: string): boolean {
    if (key.length <= MAX_HASHED_LENGTH) return this.#map.delete(key);
    const at = this.#positionOf(key);
    return this.#long?.[at]?.text === key && this.#map.delete(this.#long.splice(at, 1)[0] as LongKey);
  }

  clear(): void {
    this.#map.clear();
    this.#long = undefined;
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

  /** Returns what stands for a key in the Map. An absent long key stands for itself, and so matches nothing. */
  #find(key: string): string | LongKey {
    if (key.length <= MAX_HASHED_LENGTH) return key;
    const found = this.#long?.[this.#positionOf(key)];
    return found?.text === key ? found : key;
  }

  #intern(key: string): LongKey {
    const long = (this.#long ??= []);
    const at = this.#positionOf(key);
    if (long[at]?.text !== key) long.splice(at, 0, { text: key });
    return long[at] as LongKey;
  }

  /** Binary search: returns the index of the first long key that is not smaller. */
  #positionOf(key: string): number {
    const long = this.#long ?? [];
    let low = 0;
    for (let high = long.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((long[middle] as LongKey).text < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

function textOf(key: string | LongKey): string {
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

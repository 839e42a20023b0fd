// A Map and a Set for users' keys. They avoid two costs of string keys in V8:
//
// 1. V8 hashes a very long string by its length alone, so in a plain Map all such keys of one length collide.
// 2. Node 26 interns every string that a Map looks up. Millions of keys can pass through small maps between two full
//    garbage collections, and cleaning them out of V8's string table is one long pause.
//
// The remedy for both is to *box* a key: to wrap it in an object, which the Map hashes instead of the string. A binary
// search in a sorted array finds the box of a key. Very long keys are always boxed, and short keys while the map is
// small. All other keys go into the Map as strings.

/** The longest string that V8 hashes by its content. */
export const MAX_HASHED_LENGTH = 16_383;
/**
 * Once a map has this many keys, it stores further short keys without a box, because inserting a box takes linear time.
 */
const MAX_SMALL_SIZE = 128;
/** Each step of a binary search reads the keys' common prefix, so hashing a longer key is cheaper. */
const MAX_SHORT_LENGTH = 256;
/** A map that has never had more keys than this has too little spare memory to be worth a `#shrink`. */
const MIN_PEAK_SIZE = 32;

/** A key of the inner Map: the string itself, or the boxed string. */
type Handle = string | { readonly text: string };

/** The handle of a missing key. No map holds this box, so looking it up finds nothing. */
const ABSENT: Handle = { text: "" };

/** Like a Map, it iterates in insertion order. */
export class KeyMap<V> {
  readonly #map = new Map<Handle, V>();
  /**
   * The handles that a binary search can find, sorted by their keys. Every box is here. A plain string is here only if
   * `#shrink` has added it.
   */
  #sorted: Handle[] = [];
  /** The largest size that `delete` has seen since the last `#shrink`. */
  #peakSize = 0;

  constructor(entries?: Iterable<readonly [string, V]>) {
    if (entries !== undefined) for (const [key, value] of entries) this.set(key, value);
  }

  get size(): number {
    return this.#map.size;
  }

  has(key: string): boolean {
    return this.size > 0 && this.#map.has(this.#handleToLookUp(key));
  }

  get(key: string): V | undefined {
    return this.size === 0 ? undefined : this.#map.get(this.#handleToLookUp(key));
  }

  set(key: string, value: V): this {
    const at = this.#positionOf(key);
    const found = this.#handleToLookUp(key, at);
    this.#map.set(found === ABSENT ? this.#makeHandle(key, at) : found, value);
    return this;
  }

  delete(key: string): boolean {
    const at = this.#positionOf(key);
    const found = this.#handleToLookUp(key, at);
    if (!this.#map.delete(found)) return false;
    if (found === this.#sorted[at]) removeAt(this.#sorted, at);

    this.#peakSize = Math.max(this.#peakSize, this.size + 1);
    const isFarBelowPeak = this.#peakSize > MIN_PEAK_SIZE && this.size <= this.#peakSize / 4;
    const isSmallAgain = this.size <= MAX_SMALL_SIZE / 2;
    if (isFarBelowPeak && isSmallAgain) this.#shrink();
    return true;
  }

  clear(): void {
    this.#map.clear();
    this.#shrink();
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

  /**
   * Returns the handle under which the Map holds the key, if it holds it at all. The result is `ABSENT` if the key is
   * certainly missing, but any other result must still be looked up.
   */
  #handleToLookUp(key: string, at = this.#positionOf(key)): Handle {
    const handle = this.#sorted[at];
    if (handle !== undefined && textOf(handle) === key) return handle;

    // Look up the string itself, and so intern it, only if the Map has keys that the binary search cannot find.
    const hasUnsorted = this.size > this.#sorted.length;
    return hasUnsorted && key.length <= MAX_HASHED_LENGTH ? key : ABSENT;
  }

  /** Returns the handle for a new key. If that is a box, it is inserted into `#sorted` at the index `at`. */
  #makeHandle(key: string, at: number): Handle {
    const isCheapToBox = this.size < MAX_SMALL_SIZE && key.length <= MAX_SHORT_LENGTH;
    if (!isCheapToBox && key.length <= MAX_HASHED_LENGTH) return key;

    const box = { text: key };
    insertAt(this.#sorted, at, box);
    return box;
  }

  /**
   * Rebuilds `#sorted` from all remaining handles, which releases the array's spare room. The binary search then finds
   * the plain strings too, so a map that was large no longer looks up missing keys as strings.
   */
  #shrink(): void {
    this.#sorted = [...this.#map.keys()].sort((a, b) => (textOf(a) < textOf(b) ? -1 : 1));
    this.#peakSize = 0;
  }

  /** Binary search: returns the index of the first sorted handle whose key is not smaller. */
  #positionOf(key: string): number {
    const sorted = this.#sorted;
    let low = 0;
    for (let high = sorted.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (textOf(sorted[middle] as Handle) < key) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
}

// For a short array, these loops are several times as fast as `splice`, which allocates its result.

function insertAt(handles: Handle[], at: number, handle: Handle): void {
  if (handles.length > MAX_SMALL_SIZE) return void handles.splice(at, 0, handle);
  for (let i = handles.length; i > at; i--) handles[i] = handles[i - 1] as Handle;
  handles[at] = handle;
}

function removeAt(handles: Handle[], at: number): void {
  if (handles.length > MAX_SMALL_SIZE) return void handles.splice(at, 1);
  for (let i = at + 1; i < handles.length; i++) handles[i - 1] = handles[i] as Handle;
  handles.pop();
}

function textOf(handle: Handle): string {
  return typeof handle === "string" ? handle : handle.text;
}

/**
 * A set of keys, stored as a map from each key to itself. `keys()` and `values()` yield them in insertion order. Unlike
 * a Set, the object itself iterates over `[key, key]` pairs.
 */
export class KeySet extends KeyMap<string> {
  constructor(keys: Iterable<string> = []) {
    super();
    for (const key of keys) this.add(key);
  }

  add(key: string): this {
    return this.set(key, key);
  }
}

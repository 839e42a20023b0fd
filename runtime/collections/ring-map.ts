/**
 * The number of slots in the ring, a power of two. Almost every value is deleted before this many newer ones arrive.
 */
const RING_SIZE = 1024;
/** The key of an unused slot. */
const EMPTY = -(2 ** 30);

/**
 * A map for short-lived values whose numbers mostly grow, such as calls by their id. A built-in Map allocates a new
 * table every few hundred changes, and the old tables keep deleted values alive until the next full garbage collection.
 */
export class RingMap<V> {
  /** The key in each slot of the ring. A key's slot is its distance from `#base`, modulo RING_SIZE. */
  readonly #keys: number[] = [];
  readonly #values: (V | undefined)[] = [];
  /** The overflow map, for values whose slot was taken by a newer one. */
  readonly #overflow = new Map<number, V>();
  /**
   * The key of slot 0. It is reset whenever the map is empty, so that one value at a time always reuses the same slot.
   */
  #base = 0;
  /** The key that was set last. */
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  #slotOf(key: number): number {
    return (key - this.#base) & (RING_SIZE - 1);
  }

  has(key: number): boolean {
    return this.#keys[this.#slotOf(key)] === key || this.#overflow.has(key);
  }

  get(key: number): V | undefined {
    const slot = this.#slotOf(key);
    return this.#keys[slot] === key ? this.#values[slot] : this.#overflow.get(key);
  }

  set(key: number, value: V): void {
    if (this.#size === 0) {
      this.#base = key;
    } else if (this.has(key)) {
      this.delete(key);
    }
    const slot = this.#slotOf(key);
    const before = this.#keys[slot] ?? EMPTY;
    if (before !== EMPTY) this.#overflow.set(before, this.#values[slot] as V);
    this.#keys[slot] = key;
    this.#values[slot] = value;
    this.#last = key;
    this.#size++;
  }

  delete(key: number): void {
    const slot = this.#slotOf(key);
    if (this.#keys[slot] === key) {
      this.#keys[slot] = EMPTY;
      this.#values[slot] = undefined;
    } else if (!this.#overflow.delete(key)) {
      return;
    }
    this.#size--;
  }

  clear(): void {
    this.#keys.length = this.#values.length = 0;
    this.#overflow.clear();
    this.#size = 0;
  }

  /** Iterates from the oldest value to the newest, if numbers grow. Values may be deleted meanwhile, but none added. */
  *[Symbol.iterator](): Generator<readonly [number, V]> {
    if (this.#size === 0) return;
    yield* this.#overflow;
    for (let i = 1; i <= RING_SIZE; i++) {
      const slot = this.#slotOf(this.#last + i);
      const key = this.#keys[slot] ?? EMPTY;
      if (key !== EMPTY) yield [key, this.#values[slot] as V];
    }
  }
}

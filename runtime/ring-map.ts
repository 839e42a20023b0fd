/** The number of slots in the ring, a power of two. Almost every value is deleted before this many newer ones arrive. */
const RECENT = 1024;
const NOBODY = -(2 ** 30);

/**
 * A map for short-lived values whose numbers mostly grow, such as calls by their id. A built-in Map allocates a new table every few
 * hundred changes, and the old tables keep deleted values alive until the next full garbage collection.
 */
export class RingMap<V> {
  /** The key in each slot of the ring. A key's slot is its distance from `#base`, modulo RING_SIZE. */
  readonly #numbers: number[] = [];
  readonly #recent: (V | undefined)[] = [];
  /** The overflow map, for values whose slot was taken by a newer one. */
  readonly #older = new Map<number, V>();
  /** The key of slot 0. It is reset whenever the map is empty, so that one value at a time always reuses the same slot. */
  #base = 0;
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  #placeOf(number: number): number {
    return (number - this.#base) & (RECENT - 1);
  }

  has(number: number): boolean {
    return this.#numbers[this.#placeOf(number)] === number || this.#older.has(number);
  }

  get(number: number): V | undefined {
    const place = this.#placeOf(number);
    return this.#numbers[place] === number ? this.#recent[place] : this.#older.get(number);
  }

  set(number: number, value: V): void {
    if (this.#size === 0) this.#base = number;
    else if (this.has(number)) this.delete(number);
    const place = this.#placeOf(number);
    const before = this.#numbers[place] ?? NOBODY;
    if (before !== NOBODY) this.#older.set(before, this.#recent[place] as V);
    this.#numbers[place] = number;
    this.#recent[place] = value;
    this.#last = number;
    this.#size++;
  }

  delete(number: number): void {
    const place = this.#placeOf(number);
    if (this.#numbers[place] === number) {
      this.#numbers[place] = NOBODY;
      this.#recent[place] = undefined;
    } else if (!this.#older.delete(number)) return;
    this.#size--;
  }

  clear(): void {
    this.#numbers.length = this.#recent.length = 0;
    this.#older.clear();
    this.#size = 0;
  }

  /** Iterates from the oldest value to the newest, if numbers grow. Values may be deleted meanwhile, but none added. */
  *[Symbol.iterator](): Generator<readonly [number, V]> {
    if (this.#size === 0) return;
    yield* this.#older;
    for (let i = 1; i <= RECENT; i++) {
      const place = this.#placeOf(this.#last + i);
      const number = this.#numbers[place] ?? NOBODY;
      if (number !== NOBODY) yield [number, this.#recent[place] as V];
    }
  }
}

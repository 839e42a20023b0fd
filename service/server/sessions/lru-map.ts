/** A node of a circular doubly linked list. A sentinel node marks the end of the list. */
export class Linked {
  older: Linked = this;
  newer: Linked = this;

  /** Moves this node to the newest position of the list whose sentinel is `end`. */
  linkBefore(end: Linked): void {
    this.unlink();
    this.older = end.older;
    this.newer = end;
    this.older.newer = this;
    end.older = this;
  }

  /** Takes this node out of its list, if it is in one. */
  unlink(): void {
    this.older.newer = this.newer;
    this.newer.older = this.older;
    this.older = this;
    this.newer = this;
  }
}

/**
 * An LRU map with numeric keys, built on an intrusive linked list. A Map could keep this order by deleting and
 * inserting a value on each use, but V8 would then reallocate the Map's hash table every few hundred uses.
 */
export class LruMap<V extends Linked> implements Iterable<V> {
  readonly #values = new Map<number, V>();
  readonly #end = new Linked();
  /**
   * The cursor: the last value that `sweep` returned, or at first the sentinel. All less recently used values have been
   * swept too.
   */
  #swept = this.#end;

  get size(): number {
    return this.#values.size;
  }

  get oldest(): V | undefined {
    return this.size === 0 ? undefined : (this.#end.newer as V);
  }

  get(key: number): V | undefined {
    return this.#values.get(key);
  }

  /** Makes the value the most recently used one. */
  touch(value: V): void {
    if (value === this.#swept) this.#swept = value.older;
    value.linkBefore(this.#end);
  }

  /**
   * Returns the least recently used value that it has not returned since that value's last use. It removes nothing, and
   * never returns the most recently used value. After uses of A, B and C, three calls return A, B and undefined.
   *
   * With this, the owner can free a part of each value in LRU order, without visiting a value twice.
   */
  sweep(): V | undefined {
    const next = this.#swept.newer;
    if (next === this.#end || next.newer === this.#end) return undefined;
    this.#swept = next;
    return next as V;
  }

  add(key: number, value: V): void {
    this.delete(key);
    this.#values.set(key, value);
    this.touch(value);
  }

  delete(key: number): boolean {
    const value = this.#values.get(key);
    if (value === undefined) return false;
    if (value === this.#swept) this.#swept = value.older;
    value.unlink();
    return this.#values.delete(key);
  }

  clear(): void {
    this.#values.clear();
    // In an empty list, the sentinel links to itself.
    this.#end.newer = this.#end;
    this.#end.older = this.#end;
    this.#swept = this.#end;
  }

  /** Iterates from the least recently used value to the most recent. */
  *[Symbol.iterator](): Generator<V> {
    for (let value = this.#end.newer; value !== this.#end; value = value.newer) yield value as V;
  }
}

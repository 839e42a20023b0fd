const INITIAL_CAPACITY = 16;

/**
 * A FIFO queue in a ring buffer. A built-in array moves all elements on `shift`, and reallocates whenever it has been
 * empty.
 */
export class Queue<T> {
  /** The ring buffer, whose length is a power of two. */
  #ring: (T | undefined)[] = new Array<undefined>(INITIAL_CAPACITY).fill(undefined);
  #first = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns the item at `index`, counted from the front of the queue. */
  at(index: number): T | undefined {
    return index < this.#length ? this.#ring[(this.#first + index) & (this.#ring.length - 1)] : undefined;
  }

  push(item: T): void {
    if (this.#length === this.#ring.length) this.#grow();
    this.#ring[(this.#first + this.#length++) & (this.#ring.length - 1)] = item;
  }

  #grow(): void {
    const items = [...this];
    this.#ring = items.concat(new Array<never>(items.length));
    this.#first = 0;
  }

  shift(): T | undefined {
    const item = this.at(0);
    if (item === undefined) return undefined;
    this.#ring[this.#first] = undefined;
    this.#first = (this.#first + 1) & (this.#ring.length - 1);
    this.#length--;
    return item;
  }

  /** Removes the item at `index`, in linear time. */
  remove(index: number): void {
    const later = [...this].slice(index + 1);
    while (this.#length > index) this.#ring[(this.#first + --this.#length) & (this.#ring.length - 1)] = undefined;
    for (const item of later) this.push(item);
  }

  clear(): void {
    while (this.#length > 0) this.shift();
  }

  *[Symbol.iterator](): Generator<T> {
    for (let index = 0; index < this.#length; index++) yield this.at(index) as T;
  }
}

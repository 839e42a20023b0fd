/**
 * A set for items that come and go at a high rate. Each item stores its own index, and so can be in one list only.
 *
 * A `Set` would cost transactions a fifth of their speed, because V8's outgrown hash tables keep deleted items alive
 * until a major garbage collection.
 */
export class PendingList<T extends { pendingAt: number }> {
  readonly #items: T[] = [];

  /** The items, in no particular order. */
  get items(): readonly T[] {
    return this.#items;
  }

  add(item: T): void {
    item.pendingAt = this.#items.length;
    this.#items.push(item);
  }

  /** Moves the last item into the place of `item`, which must be in the list. */
  delete(item: T): void {
    const last = this.#items.pop() as T;
    if (last === item) return;
    last.pendingAt = item.pendingAt;
    this.#items[item.pendingAt] = last;
  }
}

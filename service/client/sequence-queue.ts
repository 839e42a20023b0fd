/** An element of a `SequenceQueue`. */
export interface Sequenced {
  readonly sequence: number;
  /** The element's neighbours in the queue's list. Only the queue uses these and `heapIndex`. */
  previous: this | undefined;
  next: this | undefined;
  /** The element's index in the queue's binary heap, or -1 if it is in the list of elements that arrived in order. */
  heapIndex: number;
}

/**
 * A priority queue by sequence number. Elements that arrive in order sit in a doubly linked list, which adds and
 * removes in O(1). The others sit in a binary heap.
 */
export class SequenceQueue<T extends Sequenced> {
  #head: T | undefined;
  #tail: T | undefined;
  #heap: T[] | undefined;

  /** The element with the lowest sequence number. */
  get first(): T | undefined {
    const head = this.#head;
    const top = this.#heap?.[0];
    return top !== undefined && (head === undefined || top.sequence < head.sequence) ? top : head;
  }

  /** Yields the elements in any order. */
  *[Symbol.iterator](): Generator<T> {
    for (let element = this.#head; element !== undefined; element = element.next) yield element;
    yield* this.#heap ?? [];
  }

  add(element: T): void {
    const tail = this.#tail;
    if (tail !== undefined && element.sequence < tail.sequence) {
      this.#heap ??= [];
      this.#heap.push(element);
      this.#sift(element, this.#heap.length - 1);
      return;
    }

    element.heapIndex = -1;
    element.previous = tail;
    element.next = undefined;
    if (tail === undefined) {
      this.#head = element;
    } else {
      tail.next = element;
    }
    this.#tail = element;
  }

  /** Removes an element, which must be in this queue. */
  remove(element: T): void {
    const { previous, next, heapIndex } = element;
    if (heapIndex >= 0) {
      const last = this.#heap?.pop() as T;
      if (last !== element) this.#sift(last, heapIndex);
      return;
    }

    if (previous === undefined) {
      this.#head = next;
    } else {
      previous.next = next;
    }
    if (next === undefined) {
      this.#tail = previous;
    } else {
      next.previous = previous;
    }
    element.previous = element.next = undefined;
  }

  /** Fills the hole at `start` with `element`, which moves up or down until the heap is in order. */
  #sift(element: T, start: number): void {
    const heap = this.#heap as T[];
    let hole = start;

    // Move up past the parents with higher numbers.
    while (hole > 0) {
      const parent = (hole - 1) >> 1;
      if (this.#sequenceAt(parent) <= element.sequence) break;
      this.#place(heap[parent] as T, hole);
      hole = parent;
    }

    // Move down past the children with lower numbers.
    for (;;) {
      const left = 2 * hole + 1;
      const right = left + 1;
      const child = this.#sequenceAt(right) < this.#sequenceAt(left) ? right : left;
      if (this.#sequenceAt(child) >= element.sequence) break;
      this.#place(heap[child] as T, hole);
      hole = child;
    }

    this.#place(element, hole);
  }

  /** Returns Infinity for an index beyond the heap, so that a missing child is never chosen. */
  #sequenceAt(index: number): number {
    return this.#heap?.[index]?.sequence ?? Infinity;
  }

  #place(element: T, index: number): void {
    (this.#heap as T[])[index] = element;
    element.heapIndex = index;
  }
}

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
      this.#sift(element, (this.#heap ??= []).push(element) - 1);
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
    const sequenceAt = (at: number): number => heap[at]?.sequence ?? Infinity;
    for (let hole = start, next; ; hole = next) {
      const parent = (hole - 1) >> 1;
      const child = 2 * hole + (sequenceAt(2 * hole + 2) < sequenceAt(2 * hole + 1) ? 2 : 1);
      if (hole > 0 && sequenceAt(parent) > element.sequence) {
        next = parent;
      } else {
        next = sequenceAt(child) < element.sequence ? child : hole;
      }
      const moved = next === hole ? element : (heap[next] as T);
      heap[hole] = moved;
      moved.heapIndex = hole;
      if (next === hole) return;
    }
  }
}

import { Heap } from "../../../runtime/index.js";

/** An element of a `PositionQueue`. */
export interface Positioned {
  readonly position: number;
  /** The element's neighbours in the queue's list. Only the queue uses these and `heapIndex`. */
  previous: this | undefined;
  next: this | undefined;
  /** The element's index in the queue's binary heap, or -1 if it is in the list of elements that arrived in order. */
  heapIndex: number;
}

/**
 * A priority queue by position. Elements that arrive in order sit in a doubly linked list, which adds and
 * removes in O(1). The others sit in a binary heap.
 */
export class PositionQueue<T extends Positioned> {
  #head: T | undefined;
  #tail: T | undefined;
  #heap: Heap<T> | undefined;

  /** The element with the lowest position. */
  get first(): T | undefined {
    const head = this.#head;
    const top = this.#heap?.first;
    return top !== undefined && (head === undefined || top.position < head.position) ? top : head;
  }

  /** Yields the elements in any order. */
  *[Symbol.iterator](): Generator<T> {
    for (let element = this.#head; element !== undefined; element = element.next) yield element;
    yield* this.#heap?.elements ?? [];
  }

  add(element: T): void {
    const tail = this.#tail;
    if (tail !== undefined && element.position < tail.position) {
      this.#heap ??= new Heap();
      this.#heap.set(element, element.position);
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
      this.#heap?.delete(element);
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
}

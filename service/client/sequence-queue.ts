import { Heap } from "../../runtime/index.js";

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
  #heap: Heap<T> | undefined;

  /** The element with the lowest sequence number. */
  get first(): T | undefined {
    const head = this.#head;
    const top = this.#heap?.first;
    return top !== undefined && (head === undefined || top.sequence < head.sequence) ? top : head;
  }

  /** Yields the elements in any order. */
  *[Symbol.iterator](): Generator<T> {
    for (let element = this.#head; element !== undefined; element = element.next) yield element;
    yield* this.#heap?.elements ?? [];
  }

  add(element: T): void {
    const tail = this.#tail;
    if (tail !== undefined && element.sequence < tail.sequence) {
      this.#heap ??= new Heap();
      this.#heap.set(element, element.sequence);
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

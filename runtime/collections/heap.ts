/** An element of a `Heap`. It can be in one heap at a time. */
export interface HeapElement {
  /** The element's slot, or -1. Only the heap writes it. */
  heapIndex: number;
}

/**
 * An indexed binary min-heap. Each element knows its slot, so it can be moved or removed in O(log n). The children of
 * the slot `i` are `2i + 1` and `2i + 2`.
 */
export class Heap<T extends HeapElement> {
  readonly #elements: T[] = [];
  readonly #priorities: number[] = [];
  readonly #winsTie: (a: T, b: T) => boolean;

  /** `winsTie` says whether `a` comes before `b` if their priorities are equal. */
  constructor(winsTie: (a: T, b: T) => boolean = () => false) {
    this.#winsTie = winsTie;
  }

  /** The elements, in no useful order. */
  get elements(): readonly T[] {
    return this.#elements;
  }

  /** The element with the lowest priority. */
  get first(): T | undefined {
    return this.#elements[0];
  }

  /** The lowest priority, or Infinity if the heap is empty. */
  get lowest(): number {
    return this.#priorities[0] ?? Infinity;
  }

  /**
   * Returns the lowest priority among the elements that pass `test`, in the subtree whose root is `slot`. The search
   * does not descend below an element that passes, because its children have no lower priorities.
   */
  lowestOf(test: (element: T) => boolean, slot = 0): number {
    const element = this.#elements[slot];
    if (element === undefined) return Infinity;
    if (test(element)) return this.#priorities[slot] as number;
    return Math.min(this.lowestOf(test, 2 * slot + 1), this.lowestOf(test, 2 * slot + 2));
  }

  /** An element's `heapIndex` alone cannot tell this, because it may be left from a heap that was dropped. */
  has(element: T): boolean {
    return element.heapIndex >= 0 && this.#elements[element.heapIndex] === element;
  }

  /** Returns an element's priority. */
  get(element: T): number | undefined {
    return this.has(element) ? this.#priorities[element.heapIndex] : undefined;
  }

  /** Adds an element, or changes its priority. */
  set(element: T, priority: number): void {
    if (this.has(element)) return this.#sift(element.heapIndex, element, priority);
    this.#priorities.push(priority);
    this.#sift(this.#elements.push(element) - 1, element, priority);
  }

  delete(element: T): void {
    if (!this.has(element)) return;
    const last = this.#elements.pop() as T;
    const priority = this.#priorities.pop() as number;
    if (last !== element) this.#sift(element.heapIndex, last, priority);
    element.heapIndex = -1;
  }

  /** Sifts an element up or down from the vacant slot `start`, and stores it where it belongs. */
  #sift(start: number, element: T, priority: number): void {
    const elements = this.#elements;
    const priorities = this.#priorities;
    let hole = start;

    // Up, while the element precedes its parent.
    while (hole > 0) {
      const parent = (hole - 1) >> 1;
      if (!this.#precedes(element, priority, elements[parent] as T, priorities[parent] as number)) break;
      hole = this.#fill(hole, parent);
    }

    // Down, while a child precedes the element.
    for (let left = 2 * hole + 1; left < elements.length; left = 2 * hole + 1) {
      const right = left + 1;
      const isRightFirst =
        right < elements.length &&
        this.#precedes(
          elements[right] as T,
          priorities[right] as number,
          elements[left] as T,
          priorities[left] as number,
        );
      const child = isRightFirst ? right : left;
      if (!this.#precedes(elements[child] as T, priorities[child] as number, element, priority)) break;
      hole = this.#fill(hole, child);
    }

    elements[hole] = element;
    priorities[hole] = priority;
    element.heapIndex = hole;
  }

  #precedes(a: T, priorityOfA: number, b: T, priorityOfB: number): boolean {
    return priorityOfA < priorityOfB || (priorityOfA === priorityOfB && this.#winsTie(a, b));
  }

  /** Moves the element at `from` into the vacant slot `hole`, and returns the slot that is vacant now. */
  #fill(hole: number, from: number): number {
    const moved = this.#elements[from] as T;
    this.#elements[hole] = moved;
    moved.heapIndex = hole;
    this.#priorities[hole] = this.#priorities[from] as number;
    return from;
  }
}

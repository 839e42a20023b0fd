/**
 * Doubly linked lists over the integers below `size`, each in at most one list. The search backtracks with "dancing
 * links": an unlinked integer can be relinked in place, provided that all that were unlinked after it have been
 * relinked.
 */
export class LinkedLists {
  readonly next: Int32Array;
  readonly #prev: Int32Array;

  /** The sentinel of list k is the integer size + k. */
  constructor(size: number, lists: number) {
    this.next = new Int32Array(size + lists);
    this.#prev = new Int32Array(size + lists);
    for (let head = size; head < size + lists; head++) this.next[head] = this.#prev[head] = head;
  }

  append(head: number, i: number): void {
    const last = this.#prev[head] as number;
    this.next[last] = i;
    this.#prev[i] = last;
    this.next[i] = head;
    this.#prev[head] = i;
  }

  unlink(i: number): void {
    const before = this.#prev[i] as number;
    const after = this.next[i] as number;
    this.next[before] = after;
    this.#prev[after] = before;
  }

  relink(i: number): void {
    this.next[this.#prev[i] as number] = i;
    this.#prev[this.next[i] as number] = i;
  }
}

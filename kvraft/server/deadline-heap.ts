import type { Granted } from "../store/leases/leases.js";

/**
 * An indexed binary min-heap of leases by deadline. Each lease knows its position, so it can be moved or removed in
 * O(log n).
 */
export class DeadlineHeap {
  readonly #leases: Granted[] = [];
  readonly #times: number[] = [];

  /** The earliest deadline; Infinity if there is none. */
  get earliestTime(): number {
    return this.#times[0] ?? Infinity;
  }

  /**
   * Returns the earliest deadline among the leases that pass `test`, in the subtree whose root is `slot`. The search
   * does not descend below a lease that passes, because its children have later deadlines.
   */
  earliestTimeOf(test: (lease: Granted) => boolean, slot = 0): number {
    const lease = this.#leases[slot];
    if (lease === undefined) return Infinity;
    if (test(lease)) return this.#times[slot] as number;
    return Math.min(this.earliestTimeOf(test, 2 * slot + 1), this.earliestTimeOf(test, 2 * slot + 2));
  }

  get earliestLease(): Granted | undefined {
    return this.#leases[0];
  }

  /**
   * Whether the lease is in this heap. Its `heapIndex` alone cannot tell, because it may be left from an earlier term's
   * heap.
   */
  has(lease: Granted): boolean {
    return lease.heapIndex >= 0 && this.#leases[lease.heapIndex] === lease;
  }

  get(lease: Granted): number | undefined {
    return this.has(lease) ? this.#times[lease.heapIndex] : undefined;
  }

  set(lease: Granted, time: number): void {
    if (!this.has(lease)) {
      lease.heapIndex = this.#leases.push(lease) - 1;
      this.#times.push(time);
    }
    this.#sift(lease.heapIndex, lease, time);
  }

  delete(lease: Granted): void {
    if (!this.has(lease)) return;
    const last = this.#leases.pop() as Granted;
    const time = this.#times.pop() as number;
    if (last !== lease) this.#sift(lease.heapIndex, last, time);
    lease.heapIndex = -1;
  }

  /** Sifts a lease up or down the heap from the vacant slot `start`, and stores it where its deadline belongs. */
  #sift(start: number, lease: Granted, time: number): void {
    const times = this.#times;
    let hole = start;

    // Up, while the parent is later.
    while (hole > 0) {
      const parent = (hole - 1) >> 1;
      if ((times[parent] as number) <= time) break;
      hole = this.#fill(hole, parent);
    }

    // Down, while a child is earlier.
    for (let child = 2 * hole + 1; child < times.length; child = 2 * hole + 1) {
      if (child + 1 < times.length && (times[child + 1] as number) < (times[child] as number)) child++;
      if ((times[child] as number) >= time) break;
      hole = this.#fill(hole, child);
    }

    this.#leases[hole] = lease;
    times[hole] = time;
    lease.heapIndex = hole;
  }

  /** Moves the heap entry at `from` into the vacant slot `hole`, and returns the slot that is vacant now. */
  #fill(hole: number, from: number): number {
    const moved = this.#leases[from] as Granted;
    this.#leases[hole] = moved;
    moved.heapIndex = hole;
    this.#times[hole] = this.#times[from] as number;
    return from;
  }
}

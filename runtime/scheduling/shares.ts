// Fair sharing of a limited resource, such as client sessions, among users. A *holder* is the name under which a user's
// part is counted.
//
// A holder that is alone may use the whole limit. A reserve on top of the limit is open only to holders that hold
// little, so a full limit stops the holder that has filled it, and no other. The reserve has a dynamic threshold
// (Choudhury and Hahne, 1998): a holder may have half of what is free in the reserve, so the next one still finds some.

import { getOrMake } from "../collections/maps.js";

/** The size of the reserve, as a fraction of the limit. */
const RESERVE_FRACTION = 1 / 4;

/**
 * Whether a holder may take `amount` from the reserve above `limit`. The holder has `held`, and all holders together
 * have `total`. A holder that has nothing yet may take all that is free in the reserve, and not only half.
 */
export function fitsReserve(limit: number, total: number, held: number, amount: number): boolean {
  const free = limit * RESERVE_FRACTION - Math.max(0, total - limit);
  return held + amount <= (held === 0 ? free : free / 2);
}

interface Waiter {
  readonly amount: number;
  readonly onTaken: () => void;
}

/** A weighted semaphore with a share for each holder. Amounts are integers. */
export class Shares {
  readonly limit: number;
  readonly #held = new Map<string, number>();
  /** Each holder's waiters in FIFO order. The holder that was served last comes last. */
  readonly #waiting = new Map<string, Set<Waiter>>();
  #total = 0;
  #peak = 0;
  #isWaking = false;

  constructor(limit: number) {
    this.limit = limit;
  }

  get total(): number {
    return this.#total;
  }

  /** The highest total so far. */
  get peak(): number {
    return this.#peak;
  }

  heldBy(holder: string): number {
    return this.#held.get(holder) ?? 0;
  }

  /**
   * Whether a holder may take `amount` now. A holder that is already waiting may not. Any other holder may take it in
   * one of two ways:
   * - within the limit, if every waiting holder holds more than this holder does;
   * - from the reserve, whoever is waiting.
   */
  fits(holder: string, amount: number): boolean {
    const fitsLimit = this.#total + amount <= this.limit;
    if (this.#waiting.size === 0) return fitsLimit || this.#fitsReserve(holder, amount);
    if (this.#waiting.has(holder)) return false;
    const holdsLeast = [...this.#waiting.keys()].every((other) => this.heldBy(other) > this.heldBy(holder));
    return (fitsLimit && holdsLeast) || this.#fitsReserve(holder, amount);
  }

  tryTake(holder: string, amount: number): boolean {
    if (!this.fits(holder, amount)) return false;
    this.change(holder, amount);
    return true;
  }

  /** Takes `amount` as soon as it fits. Returns undefined if it does so at once. */
  take(holder: string, amount: number): Promise<void> | undefined {
    return this.tryTake(holder, amount) ? undefined : new Promise((resolve) => this.wait(holder, amount, resolve));
  }

  /**
   * Queues a holder for which `tryTake` has failed, and calls `onTaken` once `amount` has been taken for it. The holder
   * that holds least goes first. Returns a function that ends the wait. `amount` must not exceed the limit.
   */
  wait(holder: string, amount: number, onTaken: () => void): () => void {
    const waiter = { amount, onTaken };
    const waiters = getOrMake(this.#waiting, holder, () => new Set());
    waiters.add(waiter);
    return () => {
      if (!waiters.delete(waiter)) return;
      if (waiters.size === 0) this.#waiting.delete(holder);
      this.#wake();
    };
  }

  /** Adds `by` to what the holder holds, whether it fits or not. To give something back, pass a negative `by`. */
  change(holder: string, by: number): void {
    const held = this.heldBy(holder) + by;
    if (held === 0) {
      this.#held.delete(holder);
    } else {
      this.#held.set(holder, held);
    }
    this.#total += by;
    if (by < 0) {
      this.#wake();
    } else if (this.#total > this.#peak) {
      this.#peak = this.#total;
    }
  }

  isWaiting(holder: string): boolean {
    return this.#waiting.has(holder);
  }

  /** Whether a holder that holds less than this one is waiting. */
  isCrowdingOut(holder: string): boolean {
    for (const other of this.#waiting.keys()) if (this.heldBy(other) < this.heldBy(holder)) return true;
    return false;
  }

  #fitsReserve(holder: string, amount: number): boolean {
    return fitsReserve(this.limit, this.#total, this.heldBy(holder), amount);
  }

  #wake(): void {
    // `onTaken` may give something back, and so enter this method again.
    if (this.#waiting.size === 0 || this.#isWaking) return;
    this.#isWaking = true;
    try {
      let hasAdmitted = true;
      while (hasAdmitted) hasAdmitted = this.#admitOne();
    } finally {
      this.#isWaking = false;
    }
  }

  /** Serves one waiter, trying the holders that hold least first. Returns false if no waiter fits. */
  #admitOne(): boolean {
    const queues = [...this.#waiting].sort(([a], [b]) => this.heldBy(a) - this.heldBy(b));
    for (const [rank, [holder, waiters]] of queues.entries()) {
      // Take the holder's oldest waiter. A set in `#waiting` is never empty.
      const waiter = waiters.values().next().value as Waiter;
      // Only the holder that holds least may use the room within the limit. The others must fit the reserve.
      const mayUseLimit = rank === 0 && this.#total + waiter.amount <= this.limit;
      if (!mayUseLimit && !this.#fitsReserve(holder, waiter.amount)) continue;

      // Move the holder to the end of the map, so that holders which hold the same amount take turns.
      waiters.delete(waiter);
      this.#waiting.delete(holder);
      if (waiters.size > 0) this.#waiting.set(holder, waiters);

      this.change(holder, waiter.amount);
      waiter.onTaken();
      return true;
    }
    return false;
  }
}

/**
 * Finds the holder to evict from when a limit is exceeded. It groups items by their holder, and returns the group with
 * the highest weight, in the items' order. By default each item weighs 1.
 */
export function heaviestGroup<T>(
  items: Iterable<T>,
  holderOf: (item: T) => unknown,
  weightOf: (item: T) => number = () => 1,
): T[] {
  const groups = new Map<unknown, { readonly items: T[]; weight: number }>();
  for (const item of items) {
    const group = getOrMake(groups, holderOf(item), () => ({ items: [], weight: 0 }));
    group.items.push(item);
    group.weight += weightOf(item);
  }
  let heaviest = { items: [] as T[], weight: 0 };
  for (const group of groups.values()) if (group.weight > heaviest.weight) heaviest = group;
  return heaviest.items;
}

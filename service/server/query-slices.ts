import { RoundRobinQueue, SLICE_WORK, TimeSlicer, turnsOf, type Clock } from "../../runtime/index.js";

/**
 * The fixed work charged to a time slice for each reply and each query, on top of the work for the values in the
 * result.
 */
export const REPLY_WORK = 64;
export const QUERY_WORK = 8;
const BYTES_PER_UNIT = 256;

/** Estimates the work of building and sending a result: one unit for each value, and one for each 256 bytes. */
export function workOf(value: unknown): number {
  if (typeof value === "string") return 1 + value.length / BYTES_PER_UNIT;
  if (typeof value !== "object" || value === null) return 1;
  if (ArrayBuffer.isView(value)) return 1 + value.byteLength / BYTES_PER_UNIT;
  let work = 1;
  for (const element of Array.isArray(value) ? value : Object.values(value)) work += workOf(element);
  return work;
}

/**
 * Cooperative scheduling of a leader's replies to queries. One read barrier or one write can release thousands of them.
 * Once a slice of work is done, the rest waits for a later tick of the event loop, so that heartbeats and writes go in
 * between. The waiting work is queued by the name of the authenticated user, and those queues are served round robin.
 */
export class QuerySlices {
  readonly #slicer: TimeSlicer;
  readonly #urgent = new RoundRobinQueue<() => void>();
  readonly #ordinary = new RoundRobinQueue<() => void>();

  constructor(clock: Clock) {
    // `turnsOf` starts each later slice with a timer of 0 ms.
    this.#slicer = new TimeSlicer(SLICE_WORK, turnsOf(clock));
  }

  /** Whether the current time slice has budget left for a query. If not, the query must go through `defer`. */
  get isOpen(): boolean {
    return !this.#slicer.isSpent;
  }

  /** Charges finished query work to the current time slice. */
  charge(work: number): void {
    this.#slicer.spend(work);
    // Have the slicer begin a new slice in a later tick, and run the waiting jobs then. Doing so when only half the
    // budget is spent means that a steady load of queries never waits for it.
    if (this.#slicer.spent >= SLICE_WORK / 2) this.#slicer.defer(this.#nextSlice);
  }

  /**
   * Runs `job` in a later time slice. Call it only if the current slice is used up, because it relies on `charge`
   * having scheduled the next one. Urgent jobs go first, but get only
   * half of a slice while other jobs wait.
   */
  defer<T>(job: () => T | Promise<T>, isUrgent = false, user = ""): Promise<T> {
    return new Promise((resolve, reject) => {
      (isUrgent ? this.#urgent : this.#ordinary).push(user, () => {
        try {
          resolve(job());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  #nextQueue(): RoundRobinQueue<() => void> {
    if (this.#urgent.length === 0) return this.#ordinary;
    if (this.#ordinary.length === 0) return this.#urgent;
    const isFirstHalf = this.#slicer.spent < SLICE_WORK / 2;
    return isFirstHalf ? this.#urgent : this.#ordinary;
  }

  readonly #nextSlice = (): void => {
    while (this.isOpen) {
      const job = this.#nextQueue().shift();
      if (job === undefined) return;
      // Charge every deferred job a minimum, so that jobs that answer no query also use up the time slice.
      this.charge(QUERY_WORK);
      job();
    }
  };
}

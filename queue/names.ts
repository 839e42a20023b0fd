// Names the tasks, workers and claims of one Clerk, so that its tasks sort in the order in which they were added.

/** A step of the wall clock back by up to this long does not reorder tasks. A longer one corrects a wrong clock. */
const MAX_STEP_MS = 60_000;

export class Names {
  readonly #origin: string;
  #count = 0;
  #latestMs = 0;

  /** `origin` is random, and makes the names unique. */
  constructor(origin: string) {
    this.#origin = origin;
  }

  /** Returns a new name, which sorts after the earlier ones. */
  next(): string {
    return this.#origin + (this.#count++).toString(36).padStart(6, "0");
  }

  /** Returns the time for a ready task that is added at `nowMs`. It is no earlier than that of the task before. */
  readyTime(nowMs: number): number {
    if (nowMs > this.#latestMs || nowMs < this.#latestMs - MAX_STEP_MS) this.#latestMs = nowMs;
    return this.#latestMs;
  }
}

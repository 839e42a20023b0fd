import { getOrMake } from "../collections/maps.js";
import { Queue } from "../collections/queue.js";
import { TimeSlicer } from "./time-slicer.js";

/**
 * Round-robin fair queuing: a FIFO queue for each holder, which is a user's name (see shares.ts). The holders take
 * turns, so that one holder's backlog does not delay the others.
 */
export class RoundRobinQueue<T> {
  readonly #queues = new Map<string, Queue<T>>();
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(holder: string, item: T): void {
    getOrMake(this.#queues, holder, () => new Queue<T>()).push(item);
    this.#length++;
  }

  shift(): T | undefined {
    for (const [holder, queue] of this.#queues) {
      const item = queue.shift();
      this.#length--;
      this.#queues.delete(holder);
      if (queue.length > 0) this.#queues.set(holder, queue);
      return item;
    }
    return undefined;
  }
}

/** A time slicer whose waiting jobs take turns by their holder. */
export class FairSlicer extends TimeSlicer {
  readonly #jobs = new RoundRobinQueue<() => void>();

  /** Runs `job` in a later turn. The job charges its own work. */
  deferFor(holder: string, job: () => void): void {
    this.#jobs.push(holder, job);
    this.defer(this.#runJobs);
  }

  /** Resolves when it is the holder's turn, and leaves the rest of that time slice to the caller. */
  pauseFor(holder: string): Promise<void> {
    return new Promise((resolve) => {
      this.deferFor(holder, () => {
        this.spend(this.left);
        resolve();
      });
    });
  }

  readonly #runJobs = (): void => {
    try {
      for (let left = this.#jobs.length; left > 0 && !this.isSpent; left--) this.#jobs.shift()?.();
    } finally {
      if (this.#jobs.length > 0) this.defer(this.#runJobs);
    }
  };
}

// A semaphore within one process, first come, first served. It limits how many handlers of a worker run at a time. The
// dispatcher keeps to that limit too, but it prefetches, and cannot see a handler that goes on after `finish`, or after
// its lease.

import { Queue } from "../runtime/index.js";

export class Slots {
  #free: number;
  readonly #waiting = new Queue<{ readonly count: number; readonly admit: () => void }>();

  constructor(size: number) {
    this.#free = size;
  }

  async run(count: number, work: () => unknown): Promise<void> {
    if (this.#waiting.length === 0 && this.#free >= count) {
      this.#free -= count;
    } else {
      await new Promise<void>((admit) => this.#waiting.push({ count, admit }));
    }

    try {
      await work();
    } finally {
      this.#release(count);
    }
  }

  #release(count: number): void {
    this.#free += count;
    for (let next = this.#waiting.at(0); next !== undefined && next.count <= this.#free; next = this.#waiting.at(0)) {
      this.#waiting.shift();
      this.#free -= next.count;
      next.admit();
    }
  }
}

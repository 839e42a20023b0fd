// A semaphore within one process, first come, first served. It limits how many handlers of a worker run at a time. The
// dispatcher keeps to that limit too, but it cannot see a handler that goes on after `finish`, or after its lease.

import { Queue, type Clock } from "../runtime/index.js";

interface Waiter {
  count: number;
  readonly admit: () => void;
}

export class Slots {
  readonly #size: number;
  #free: number;
  readonly #waiting = new Queue<Waiter>();

  constructor(size: number) {
    this.#size = this.#free = size;
  }

  /** Runs `work` in one slot. */
  async run(work: () => Promise<void>): Promise<void> {
    if (this.#waiting.length === 0 && this.#free > 0) {
      this.#free--;
    } else {
      await new Promise<void>((admit) => this.#waiting.push({ count: 1, admit }));
    }

    try {
      await work();
    } finally {
      this.#release(1);
    }
  }

  /**
   * Runs `work` in all the slots. So that one handler which hangs cannot stop the others, it makes do with one slot if
   * it has waited for `patienceMs`, or has run for that long.
   */
  async runAlone(work: () => Promise<void>, clock: Clock, patienceMs: number): Promise<void> {
    let waiter!: Waiter;
    const admitted = new Promise<void>((admit) => (waiter = { count: this.#size, admit }));
    this.#waiting.push(waiter);
    this.#release(0);

    const keepOneSlot = (isAdmitted: boolean): void => {
      const others = waiter.count - 1;
      waiter.count = 1;
      this.#release(isAdmitted ? others : 0);
    };
    let timer = clock.setTimeout(() => keepOneSlot(false), patienceMs);
    await admitted;
    clock.clearTimeout(timer);

    timer = clock.setTimeout(() => keepOneSlot(true), patienceMs);
    try {
      await work();
    } finally {
      clock.clearTimeout(timer);
      this.#release(waiter.count);
    }
  }

  #release(count: number): void {
    this.#free += count;
    while ((this.#waiting.at(0)?.count ?? Infinity) <= this.#free) {
      const waiter = this.#waiting.shift() as Waiter;
      this.#free -= waiter.count;
      waiter.admit();
    }
  }
}

// Cooperative time slicing. One thread serves all clients, so work whose size a user controls is done in slices, with a
// turn of the event loop between them. Work is counted and not timed, which keeps simulations deterministic. The owner
// of a budget chooses its unit. Components that are given the same budget or slicer share one slice.

import type { Clock } from "../types.js";

/** Counts the work of one slice. Code without a clock counts with this, and leaves the scheduling to its caller. */
export class WorkBudget {
  readonly #limit: number;
  #spent = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get spent(): number {
    return this.#spent;
  }

  /** The work that is left in this slice, which is negative if the budget is overdrawn. */
  get left(): number {
    return this.#limit - this.#spent;
  }

  get isSpent(): boolean {
    return this.#spent >= this.#limit;
  }

  /** Charges work to this slice, and returns whether the budget is spent. */
  spend(work: number): boolean {
    this.#spent += work;
    return this.#spent >= this.#limit;
  }

  /** Begins a new slice. */
  renew(): void {
    this.#spent = 0;
  }
}

/** Schedules `run` for a later turn of the event loop, and returns a function that cancels it. */
export type NextTurn = (run: () => void) => () => void;

/** Starts turns with a timer of 0 ms, so that timers that are due, such as heartbeats, go first. */
export function turnsOf(clock: Clock): NextTurn {
  return (run) => {
    const timer = clock.setTimeout(run, 0);
    return () => clock.clearTimeout(timer);
  };
}

/**
 * A work budget with a FIFO queue of jobs that wait for it. Each later turn renews the budget, and runs jobs until it
 * is spent.
 *
 * @example
 * const drain = (): void => {
 *   while (queue.length > 0 && slicer.admit(drain)) handle(queue.shift());
 * };
 */
export class TimeSlicer extends WorkBudget {
  readonly #nextTurn: NextTurn;
  readonly #jobs = new Set<() => void>();
  /** Cancels the next turn. It is undefined while none is scheduled. */
  #cancelTurn: (() => void) | undefined;

  constructor(limit: number, nextTurn: NextTurn) {
    super(limit);
    this.#nextTurn = nextTurn;
  }

  /**
   * Runs `job` in a later turn. The job charges its own work. If it is already waiting, it keeps its place and runs
   * once.
   */
  defer(job: () => void): void {
    this.#jobs.add(job);
    this.#schedule();
  }

  isWaiting(job: () => void): boolean {
    return this.#jobs.has(job);
  }

  /**
   * Charges one unit of work and returns true. If the budget is spent, it defers `resume` instead and returns false.
   */
  admit(resume: () => void): boolean {
    if (this.isSpent) {
      this.defer(resume);
      return false;
    }
    this.spend(1);
    return true;
  }

  /** Drops the waiting jobs and cancels the next turn. */
  clear(): void {
    this.#jobs.clear();
    this.#cancelTurn?.();
    this.#cancelTurn = undefined;
  }

  #schedule(): void {
    const isScheduled = this.#cancelTurn !== undefined;
    if (this.#jobs.size > 0 && !isScheduled) this.#cancelTurn = this.#nextTurn(this.#runTurn);
  }

  readonly #runTurn = (): void => {
    this.#cancelTurn = undefined;
    this.renew();
    // A job that is deferred during this turn waits for the next one.
    let jobsLeft = this.#jobs.size;
    try {
      for (const job of this.#jobs) {
        if (jobsLeft === 0 || this.isSpent) break;
        jobsLeft--;
        this.#jobs.delete(job);
        job();
      }
    } finally {
      this.#schedule();
    }
  };
}

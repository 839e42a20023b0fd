// The proposals of one server that wait for their log entries to be applied, and the backpressure on new proposals.
// `Rsm` (rsm.ts) adds a waiter for each entry that it appends, and reports each entry that it applies. The
// waiter passes the result to proposer.ts, which makes the reply.
//
// A waiter has the term of its entry as well as the index, because a new leader can put another entry at that index.

import { Queue, RingMap, TimeSlicer, turnsOf, type Clock } from "../../runtime/index.js";
import type { ReplicatedLog } from "../../consensus/index.js";
import { LeadershipLostError } from "../errors.js";

interface Waiter<R> {
  readonly term: number;
  /** The bytes that the entry added to the log. */
  readonly bytes: number;
  readonly resolve: (result: R) => void;
  readonly reject: (error: Error) => void;
}

/** What is known about the entry of a rejected waiter. An entry that was "replaced" is certainly not applied. */
type Fate = "maybeApplied" | "replaced";

interface WaitersOptions {
  readonly clock: Clock;
  /** A leader is overloaded once the entries that are waited for have this many bytes. */
  readonly maxBytes: number;
  /** Returns the server's current term, and whether it leads. */
  readonly getState: ReplicatedLog["getState"];
  readonly hasFailed: () => boolean;
}

/** The most waiters of earlier terms that are rejected per event-loop tick. Each error needs a costly stack trace. */
const REJECTIONS_PER_TICK = 512;

export class Waiters<R> {
  readonly #options: WaitersOptions;
  readonly #byIndex = new RingMap<Waiter<R>>();
  #bytes = 0;
  /** The callers of `waitUntilDrained`, woken in FIFO order when the backpressure ends. */
  readonly #heldProposers = new Queue<() => void>();
  /** Spreads the rejections after a change of term over several ticks. */
  readonly #rejectionSlicer: TimeSlicer;

  constructor(options: WaitersOptions) {
    this.#options = options;
    this.#rejectionSlicer = new TimeSlicer(REJECTIONS_PER_TICK, turnsOf(options.clock));
  }

  get size(): number {
    return this.#byIndex.size;
  }

  /** The total bytes of the entries that are waited for. */
  get bytes(): number {
    return this.#bytes;
  }

  add(index: number, waiter: Waiter<R>): void {
    this.#byIndex.set(index, waiter);
    this.#bytes += waiter.bytes;
  }

  /** Settles the waiter at `index`, if there is one, now that an entry of `term` has been applied there. */
  onApplied(index: number, term: number, result: R): void {
    const waiter = this.#byIndex.get(index);
    if (waiter === undefined) return;
    if (waiter.term !== term) return this.reject(index, "replaced");

    this.#remove(index, waiter);
    waiter.resolve(result);
  }

  #remove(index: number, waiter: Waiter<R>): void {
    this.#byIndex.delete(index);
    this.#bytes -= waiter.bytes;
    this.wakeProposers();
  }

  // ---- rejections ---------------------------------------------------------------------------------------------------

  /** Rejects the waiter at `index`, if there is one, with a LeadershipLostError. */
  reject(index: number, fate: Fate): void {
    const waiter = this.#byIndex.get(index);
    if (waiter === undefined) return;
    this.#remove(index, waiter);

    const maybeApplied = fate === "maybeApplied";
    const outcome = maybeApplied ? "may or may not be applied" : "was replaced and is not applied";
    waiter.reject(
      new LeadershipLostError(`leadership was lost: entry ${index} of term ${waiter.term} ${outcome}`, maybeApplied),
    );
  }

  /** Rejects the waiters up to and including `lastIndex`, because this server will not learn their results. */
  abandonUpTo(lastIndex: number): void {
    for (const [index] of this.#byIndex) if (index <= lastIndex) this.reject(index, "maybeApplied");
  }

  /**
   * Rejects the waiters of earlier terms. The new leader may or may not have their entries, and without further
   * commands this server might never find out.
   *
   * Stepping down within a term rejects no waiter: the term has no other leader, the entry is still in this log, and
   * the next leader may yet commit it. So a partitioned leader keeps its waiters until it sees a newer term. A caller
   * that cannot wait for that must set a timeout.
   */
  onLeadershipChange(): void {
    this.#rejectionSlicer.renew();
    this.#rejectEarlierTerms();
  }

  readonly #rejectEarlierTerms = (): void => {
    const { term } = this.#options.getState();
    for (const [index, waiter] of this.#byIndex) {
      if (waiter.term === term) continue;
      // Once this tick's rejections are used up, `admit` schedules this function for a later tick.
      const isAdmitted = this.#rejectionSlicer.admit(this.#rejectEarlierTerms);
      if (!isAdmitted) break;
      this.reject(index, "maybeApplied");
    }
    this.wakeProposers();
  };

  rejectAll(error: Error): void {
    for (const [, { reject }] of this.#byIndex) reject(error);
    this.#byIndex.clear();
    this.#bytes = 0;
    this.wakeProposers();
  }

  // ---- backpressure -------------------------------------------------------------------------------------------------

  /** Whether new proposals must wait. A leader that cannot commit must not buffer commands without bound. */
  isOverloaded(): boolean {
    return this.#bytes >= this.#options.maxBytes && this.#options.getState().isLeader;
  }

  /** Resolves when it is the caller's turn to propose again. */
  waitUntilDrained(): Promise<void> {
    if (!this.isOverloaded()) return Promise.resolve();
    return new Promise((resolve) => this.#heldProposers.push(resolve));
  }

  /**
   * Wakes the next caller of `waitUntilDrained`, if there is room for an entry. That caller's proposal wakes the one
   * after it. A failure or a loss of leadership breaks this chain, so then all callers are woken at once.
   */
  wakeProposers(): void {
    if (this.#heldProposers.length === 0 || this.isOverloaded()) return;

    const isChainBroken = this.#options.hasFailed() || !this.#options.getState().isLeader;
    const count = isChainBroken ? this.#heldProposers.length : 1;
    for (let i = 0; i < count; i++) this.#heldProposers.shift()?.();
  }
}

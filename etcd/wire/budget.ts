// Counts the etcd port's buffers against the node's memory budget, and sheds load when that budget is exceeded.

import { heaviestGroup, type Clock } from "../../runtime/index.js";
import type { Memory } from "../../transport/index.js";

/** A call or connection with buffers that ending it would free. */
export interface Evictable {
  /** Its user, or else its address, under which it counts against the shared limits. */
  readonly holder: string;
  /** Returns the eviction score: the size of the buffers multiplied by their age in milliseconds. */
  costAt(nowMs: number): number;
  evict(): void;
}

/** Eviction continues down to this fraction of the budget, so that the next charge does not scan all calls again. */
const LOW_WATER = 0.9;

/**
 * Evicts the user, and of that user the calls, that have buffered the most for longest, as the transport does with its
 * clients. The transport shares the budget, and the side that holds more of it evicts first.
 */
export class Budget {
  readonly memory: Memory;
  readonly #clock: Clock;
  readonly #calls: () => Iterable<Evictable>;
  /** The handler that `memory.onFull` had before, with which the transport evicts its own clients. */
  readonly #evictOthers: () => void;
  #bufferedBytes = 0;
  #isShedding = false;

  constructor(memory: Memory, clock: Clock, calls: () => Iterable<Evictable>) {
    this.memory = memory;
    this.#clock = clock;
    this.#calls = calls;
    this.#evictOthers = memory.onFull;
    memory.onFull = this.#onFull;
  }

  get isExceeded(): boolean {
    return this.memory.bytes > this.memory.maxBytes;
  }

  /** Returns whether a caller may add `bytes`, after evicting this port's buffers if they are in the way. */
  makeRoom(holder: string, bytes: number): boolean {
    if (this.memory.bytes + bytes > this.memory.maxBytes) this.shed(bytes);
    return this.memory.hasRoom(holder, bytes);
  }

  /** Charges or releases buffers. It may evict calls, including the caller. */
  changeBuffered(by: number): void {
    if (by === 0) return;
    this.#bufferedBytes += by;
    this.memory.change(by);
  }

  /** Evicts calls and connections of this port until the memory in use, plus `neededBytes`, is down to `LOW_WATER`. */
  shed(neededBytes = 0): void {
    if (this.#isShedding || this.#bufferedBytes === 0) return;
    this.#isShedding = true;
    const nowMs = this.#clock.now();
    const isEnough = (): boolean => this.memory.bytes + neededBytes <= LOW_WATER * this.memory.maxBytes;
    const costs = new Map<Evictable, number>();
    for (const call of this.#calls()) {
      const cost = call.costAt(nowMs);
      if (cost > 0) costs.set(call, cost);
    }
    const costOf = (call: Evictable): number => costs.get(call) as number;
    while (costs.size > 0 && !isEnough()) {
      const ofUser = heaviestGroup(costs.keys(), ({ holder }) => holder, costOf);
      for (const call of ofUser.sort((a, b) => costOf(b) - costOf(a))) {
        if (isEnough()) break;
        costs.delete(call);
        call.evict();
      }
    }
    this.#isShedding = false;
  }

  readonly #onFull = (): void => {
    if (2 * this.#bufferedBytes >= this.memory.bytes) this.shed();
    if (this.isExceeded) this.#evictOthers();
    if (this.isExceeded) this.shed();
  };

  close(): void {
    if (this.memory.onFull === this.#onFull) this.memory.onFull = this.#evictOthers;
  }
}

// The port's share of the node's memory budget, and load shedding when the budget is exceeded.

import type { Clock } from "../../runtime/index.js";
import type { Memory } from "../../transport/index.js";

/** A call or connection with buffers that ending it would free. */
export interface Evictable {
  /** Returns the eviction score: the size of the buffers multiplied by their age in milliseconds. */
  costAt(nowMs: number): number;
  evict(): void;
}

/** Eviction continues down to this fraction of the budget, so that the next charge does not scan all calls again. */
const LOW_WATER = 0.9;

/**
 * Evicts the calls that have buffered the most for longest, as the transport does with its clients. The transport shares the budget,
 * and the side that holds more of it evicts first.
 */
export class Budget {
  readonly #memory: Memory;
  readonly #clock: Clock;
  readonly #calls: () => Iterable<Evictable>;
  readonly #evictOthers: () => void;
  #bufferedBytes = 0;
  #reservedBytes = 0;
  #isShedding = false;

  constructor(memory: Memory, clock: Clock, calls: () => Iterable<Evictable>) {
    this.#memory = memory;
    this.#clock = clock;
    this.#calls = calls;
    this.#evictOthers = memory.onFull;
    memory.onFull = this.#onFull;
  }

  get maxBytes(): number {
    return this.#memory.maxBytes;
  }

  get isExceeded(): boolean {
    return this.#memory.bytes > this.#memory.maxBytes;
  }

  /**
   * Charges memory that eviction cannot free, which may take half of the budget. Returns false, and charges nothing, if there is no
   * room even after eviction.
   */
  reserve(bytes: number): boolean {
    if (this.#reservedBytes + bytes > this.maxBytes / 2) return false;
    // This memory must not push out the transport's clients, so only this port's buffers make room for it.
    if (this.#memory.bytes + bytes > this.maxBytes) this.shed(bytes);
    if (this.#memory.bytes + bytes > this.maxBytes) return false;
    this.#reservedBytes += bytes;
    this.#memory.change(bytes);
    return true;
  }

  release(bytes: number): void {
    this.#reservedBytes -= bytes;
    this.#memory.change(-bytes);
  }

  /** Charges or releases buffers. It may evict calls, including the caller. */
  changeBuffered(by: number): void {
    if (by === 0) return;
    this.#bufferedBytes += by;
    this.#memory.change(by);
  }

  shed(neededBytes = 0): void {
    if (this.#isShedding || this.#bufferedBytes === 0) return;
    this.#isShedding = true;
    const nowMs = this.#clock.now();
    const scored: [cost: number, call: Evictable][] = [];
    for (const call of this.#calls()) {
      const cost = call.costAt(nowMs);
      if (cost > 0) scored.push([cost, call]);
    }
    for (const [, call] of scored.sort(([a], [b]) => b - a)) {
      if (this.#memory.bytes + neededBytes <= LOW_WATER * this.maxBytes) break;
      call.evict();
    }
    this.#isShedding = false;
  }

  readonly #onFull = (): void => {
    if (2 * this.#bufferedBytes >= this.#memory.bytes) this.shed();
    if (this.isExceeded) this.#evictOthers();
    if (this.isExceeded) this.shed();
  };

  close(): void {
    if (this.#memory.onFull === this.#onFull) this.#memory.onFull = this.#evictOthers;
  }
}

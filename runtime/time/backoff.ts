import type { Random } from "../types.js";

/**
 * Exponential backoff with jitter. The upper bound doubles with each retry, from `minMs` to `maxMs`. Each delay is
 * random between a fraction of the bound and the full bound, so that callers that failed together do not retry
 * together.
 */
export class Backoff {
  readonly #random: Random;
  readonly #minMs: number;
  readonly #maxMs: number;
  readonly #minFraction: number;
  #limitMs: number;

  /** `minFraction` is the shortest delay as a fraction of the upper bound, from 0 to 1. */
  constructor(random: Random, minMs: number, maxMs: number, minFraction = 0.5) {
    this.#random = random;
    this.#minMs = this.#limitMs = minMs;
    this.#maxMs = maxMs;
    this.#minFraction = minFraction;
  }

  /** Returns the next delay, in milliseconds. */
  next(): number {
    const delayMs = this.#limitMs * (this.#minFraction + this.#random.next() * (1 - this.#minFraction));
    this.#limitMs = Math.min(this.#limitMs * 2, this.#maxMs);
    return delayMs;
  }

  reset(): void {
    this.#limitMs = this.#minMs;
  }
}

import { LATENCY_STEPS_MS } from "../../protocol/latency.js";
import type { Answered } from "../../protocol/status.js";

/** Counts the client operations that one group serves on this node, with a histogram of their latencies. */
export class AnswerCounter {
  #operations = 0;
  readonly #latencies = new Array<number>(LATENCY_STEPS_MS.length + 1).fill(0);

  /** Returns the counts as plain data, which can be sent in a status reply. */
  figures(): Answered {
    return { operations: this.#operations, latencies: [...this.#latencies] };
  }

  /** Records the operations of one request, which took `ms`. */
  add(operations: number, ms: number): void {
    this.#operations += operations;
    const step = LATENCY_STEPS_MS.findIndex((bound) => ms <= bound);
    const at = step < 0 ? LATENCY_STEPS_MS.length : step;
    this.#latencies[at] = (this.#latencies[at] as number) + operations;
  }
}

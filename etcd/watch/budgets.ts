// The limits on the memory and the CPU time that watches take from a node.

import type { Memory } from "../../transport/index.js";

const MAX_SHARE_BYTES = 64 << 20;

/**
 * A quarter of the node's memory budget. The watches stay within it, so that slow watchers do not make the node
 * disconnect other clients.
 */
export class MemoryShare {
  readonly maxBytes: number;
  readonly #memory: Memory;
  #bytes = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
    this.maxBytes = Math.min(MAX_SHARE_BYTES, memory.maxBytes / 4);
  }

  /** The bytes that are left, which is negative if the share is overdrawn. */
  get free(): number {
    return this.maxBytes - this.#bytes;
  }

  /** The node may close streams during this call, if its budget is exceeded. */
  change(by: number): void {
    this.#bytes += by;
    this.#memory.change(by);
  }
}

/** The steps in one time slice. A step, such as sending a small event, takes one to three microseconds. */
export const SLICE_STEPS = 2048;
/** Encoding this many bytes takes about one step. */
export const BYTES_PER_STEP = 1024;

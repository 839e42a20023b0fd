/** The memory budget that the buffers of all connections of a node share. */
export class Memory {
  bytes = 0;
  readonly maxBytes: number;
  /** Called when `bytes` grows beyond `maxBytes`. It may free memory by closing connections. */
  onFull: () => void = () => {};

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  change(by: number): void {
    this.bytes += by;
    if (by > 0 && this.bytes > this.maxBytes) this.onFull();
  }
}

/** One buffer's charge against the memory budget, with its age: an incomplete frame, or a queue that is not draining. */
export class Held {
  bytes = 0;
  #memory: Memory;
  #sinceMs = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
  }

  /** Sets the buffer's size. If `sinceMs` is given, the content is new and its age counts from that time. */
  set(bytes: number, sinceMs?: number): void {
    if (sinceMs !== undefined) this.#sinceMs = sinceMs;
    const by = bytes - this.bytes;
    this.bytes = bytes;
    if (by !== 0) this.#memory.change(by);
  }

  /** Returns the buffer's eviction score: its size multiplied by its age in milliseconds. */
  costAt(nowMs: number): number {
    return this.bytes * (nowMs - this.#sinceMs);
  }
}

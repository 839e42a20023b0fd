// Requests garbage collections after a node's state has shrunk. V8 collects when a process allocates, and so never in
// an idle one.

import { Internal, type Runtime } from "../../../runtime/index.js";

/** A collection follows once the state has fallen this far below its peak, in bytes and as a fraction. */
const MIN_DROP_BYTES = 32 << 20;
const MIN_DROP_FRACTION = 1 / 4;
/** By then a snapshot has usually freed the log too (snapshot-rules.ts). */
const DELAY_MS = 10_000;
/** The first collection frees the data, and the second the pages of the heap that it has emptied. */
const COLLECTIONS = 2;

export class MemoryRelease {
  readonly #runtime: Runtime;
  #peakBytes = 0;
  #collectionsLeft = 0;
  #dueAtMs = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Call it periodically with the size of all states and histories. */
  check(liveBytes: number): void {
    const nowMs = this.#runtime.clock.now();
    const hasDropped = this.#peakBytes - liveBytes >= Math.max(MIN_DROP_BYTES, MIN_DROP_FRACTION * this.#peakBytes);
    if (hasDropped || liveBytes > this.#peakBytes) this.#peakBytes = liveBytes;
    if (this.#collectionsLeft === 0) this.#dueAtMs = nowMs + DELAY_MS;
    if (hasDropped) this.#collectionsLeft = COLLECTIONS;
    if (nowMs < this.#dueAtMs) return;
    this.#collectionsLeft--;
    this.#dueAtMs = nowMs + DELAY_MS;
    this.#runtime[Internal.collectGarbage]?.();
  }
}

// Paces full garbage collections by the size of the process, as Go's GOGC does.
//
// V8 starts one whenever ArrayBuffers have grown by 64 MB, however large the heap is. Each visits every key, so a put
// gets slower as a store grows. V8 does not count SharedArrayBuffers, but frees them in the same way. So a large
// process keeps its values and log entries in those, counts them here, and requests a collection after allocating a
// fraction of its own size. Nothing is shared with another thread, and no memory is reused while it is reachable.

/** V8's own interval between two collections. */
const V8_INTERVAL_BYTES = 64 << 20;
/** The interval as a fraction of the resident size. It bounds the garbage. */
const GROWTH = 1 / 8;
/** A SharedArrayBuffer costs more to create and has more overhead, so short bytes never get one. */
const MIN_SHARED_BYTES = 1024;

/** Allocates buffers for bytes that may outlive the young generation. */
export class GcPacer {
  readonly #residentBytes: () => number;
  readonly #collect: () => unknown;
  /** Whether the process is so large that its interval is longer than V8's. */
  #isLarge = false;
  #bytesLeft = V8_INTERVAL_BYTES;

  constructor(residentBytes: () => number, collect: () => unknown = requestCollection) {
    this.#residentBytes = residentBytes;
    this.#collect = collect;
  }

  allocate(length: number): Uint8Array {
    if (length < MIN_SHARED_BYTES) return new Uint8Array(length);
    if (this.#bytesLeft <= 0) this.#beginInterval();
    this.#bytesLeft -= length;
    return this.#isLarge ? new Uint8Array(new SharedArrayBuffer(length)) : new Uint8Array(length);
  }

  #beginInterval(): void {
    if (this.#isLarge) this.#collect();
    this.#bytesLeft = Math.max(V8_INTERVAL_BYTES, GROWTH * this.#residentBytes());
    this.#isLarge = this.#bytesLeft > V8_INTERVAL_BYTES;
  }
}

/**
 * Makes V8 start an incremental collection, by exceeding its interval at once. The buffer is never touched, so it takes
 * no memory.
 */
export function requestCollection(): ArrayBuffer | null {
  try {
    return new ArrayBuffer(2 * V8_INTERVAL_BYTES);
  } catch {
    // The address space is used up, and V8 has collected all garbage before it gave up.
    return null;
  }
}

let pacer: GcPacer | null = null;

/**
 * Sets the pacer of this process. Set one only in a process that runs no application code, because web APIs such as
 * `fetch` refuse bytes in a SharedArrayBuffer.
 */
export function setGcPacer(next: GcPacer | null): void {
  pacer = next;
}

/** Returns zeroed bytes with a buffer of their own, for data that may be kept for long. */
export function lastingBytes(length: number): Uint8Array {
  return pacer === null ? new Uint8Array(length) : pacer.allocate(length);
}

/** Copies `bytes` into `lastingBytes`. */
export function lastingCopy(bytes: Uint8Array): Uint8Array {
  if (pacer === null) return new Uint8Array(bytes);
  const copy = pacer.allocate(bytes.length);
  copy.set(bytes);
  return copy;
}

// Reuses the buffers through which large values pass. A new buffer costs a page fault for every 4 KiB, and V8 runs a
// full garbage collection whenever some tens of megabytes of buffers have been allocated.

/** A buffer up to this size is cheap to allocate, and is never pooled. */
export const MAX_UNPOOLED_BYTES = 64 << 10;

/** The free buffers of one pool take at most this much. A node reserves that memory (server/config/state-limits.ts). */
export const MAX_FREE_POOL_BYTES = 16 << 20;

/**
 * A bounded free list, which evicts its oldest buffers. It holds them weakly, so they are garbage like any other, and
 * an idle process keeps none. A caller cannot tell a new buffer from a reused one, so simulated runs stay
 * deterministic.
 *
 * Its results are Buffers. Their type does not say so, because the package's declarations must compile without Node's.
 */
export class BufferPool {
  /** In the order of their release. */
  readonly #free: { readonly capacity: number; readonly memory: WeakRef<ArrayBufferLike> }[] = [];

  /** Returns `length` uninitialized bytes. The caller owns them until it releases them, which is optional. */
  take(length: number): Uint8Array {
    if (length <= MAX_UNPOOLED_BYTES) return Buffer.allocUnsafeSlow(length);
    const capacity = sizeClassOf(length);
    const index = this.#free.findLastIndex((free) => free.capacity === capacity);
    const [reused] = index < 0 ? [] : this.#free.splice(index, 1);
    return Buffer.from(reused?.memory.deref() ?? Buffer.allocUnsafeSlow(capacity).buffer, 0, length);
  }

  /** Returns `length` bytes that begin with the content of `bytes`, a result of `take`, which it replaces. */
  grow(bytes: Uint8Array, length: number): Uint8Array {
    const fits = bytes.length > MAX_UNPOOLED_BYTES && length <= bytes.buffer.byteLength;
    if (fits) return Buffer.from(bytes.buffer, 0, length);
    const grown = this.take(length);
    grown.set(bytes);
    this.release(bytes);
    return grown;
  }

  /** Gives back a result of `take`, once. The next `take` may overwrite it, and every view of it. */
  release(bytes: Uint8Array): void {
    const capacity = bytes.buffer.byteLength;
    if (bytes.length <= MAX_UNPOOLED_BYTES || capacity > MAX_FREE_POOL_BYTES) return;
    this.#free.push({ capacity, memory: new WeakRef(bytes.buffer) });
    while (this.#free.reduce((sum, free) => sum + free.capacity, 0) > MAX_FREE_POOL_BYTES) this.#free.shift();
  }
}

/** Rounds up to one of four sizes between two powers of two, which adds less than a quarter. */
function sizeClassOf(length: number): number {
  const step = 2 ** (Math.floor(Math.log2(length)) - 2);
  return Math.ceil(length / step) * step;
}

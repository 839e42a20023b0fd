import type { Socket } from "../../runtime/index.js";
import { KIND_AND_ID_BYTES, PREFIX_BYTES } from "./frames.js";

/**
 * Frames are copied into slabs, whose size doubles from `FIRST_SLAB_BYTES` up to `SLAB_BYTES`. A payload above
 * `LARGE_BYTES` is not copied.
 */
const FIRST_SLAB_BYTES = 512;
const SLAB_BYTES = 32 << 10;
const LARGE_BYTES = SLAB_BYTES / 4;
/**
 * The bytes written to the socket per flush, after which it must drain. Large payloads are split into chunks of this
 * size.
 */
const FLUSH_BYTES = 256 << 10;

/**
 * The send queue of one connection. It coalesces all frames of one event-loop tick into one write, because a system
 * call costs as much as about ten small frames. Under backpressure, frames wait here, where their bytes are counted.
 */
export class Outbox {
  readonly #socket: Socket;
  readonly #atTickEnd: ((fn: () => void) => void) | null;
  readonly #onFlushed: () => void;
  #chunks: Uint8Array[] = [];
  /** The number of `#chunks` written to the socket. The array is cleared once all are written. */
  #written = 0;
  /** The unwritten bytes in `#chunks` and in the current slab. */
  #bytes = 0;
  #slab: Buffer | null = null;
  #slabStart = 0;
  #slabEnd = 0;
  #isScheduled = false;
  #isClosed = false;
  /** Whether the socket has signalled backpressure and has not drained yet. */
  isBlocked = false;

  /** If `atTickEnd` is null, each frame is written separately. */
  constructor(socket: Socket, atTickEnd: ((fn: () => void) => void) | null, onFlushed: () => void) {
    this.#socket = socket;
    this.#atTickEnd = atTickEnd;
    this.#onFlushed = onFlushed;
  }

  /** The bytes that the kernel has not accepted yet. */
  get queuedBytes(): number {
    return this.#bytes + this.#socket.writableLength;
  }

  /**
   * Queues a frame whose body is `bodyStart` followed by `payload`. Only a request has a `bodyStart`: its method name.
   * The caller must not modify either array afterwards.
   */
  add(kind: number, id: number, bodyStart: Uint8Array | null, payload: Uint8Array | null): void {
    if (this.#isClosed) return;
    const bodyStartLength = bodyStart === null ? 0 : bodyStart.length;
    const payloadLength = payload === null ? 0 : payload.length;
    const isLarge = payloadLength > LARGE_BYTES;
    const copiedBytes = PREFIX_BYTES + bodyStartLength + (isLarge ? 0 : payloadLength);

    // Write the length, the kind and the id, and then as much of the body as is copied.
    const slab = this.#reserve(copiedBytes);
    let at = slab.writeUInt32BE(KIND_AND_ID_BYTES + bodyStartLength + payloadLength, this.#slabEnd);
    slab[at++] = kind;
    at = slab.writeUInt32BE(id, at);
    if (bodyStart !== null) {
      slab.set(bodyStart, at);
      at += bodyStartLength;
    }
    if (payload !== null && !isLarge) {
      slab.set(payload, at);
      at += payloadLength;
    }
    this.#slabEnd = at;
    this.#bytes += copiedBytes;

    if (payload !== null && isLarge) this.#addLarge(payload);
    this.#schedule();
  }

  /** Gives up the current slab, so that an idle connection holds none. Queued frames are still sent. */
  shrink(): void {
    this.#finishChunk();
    this.#slab = null;
  }

  #reserve(bytes: number): Buffer {
    if (this.#slab === null || this.#slabEnd + bytes > this.#slab.length) {
      this.#finishChunk();
      const size = this.#slab === null ? FIRST_SLAB_BYTES : Math.min(2 * this.#slab.length, SLAB_BYTES);
      // A slab is never reused, because the socket may still reference any part of it.
      this.#slab = Buffer.allocUnsafeSlow(Math.max(size, bytes));
      this.#slabStart = this.#slabEnd = 0;
    }
    return this.#slab;
  }

  #finishChunk(): void {
    if (this.#slabEnd === this.#slabStart) return;
    this.#chunks.push((this.#slab as Buffer).subarray(this.#slabStart, this.#slabEnd));
    this.#slabStart = this.#slabEnd;
  }

  #addLarge(payload: Uint8Array): void {
    this.#finishChunk();
    for (let at = 0; at < payload.length; at += FLUSH_BYTES) {
      this.#chunks.push(payload.subarray(at, at + FLUSH_BYTES));
    }
    this.#bytes += payload.length;
  }

  #schedule(): void {
    if (this.isBlocked || this.#isScheduled) return;
    if (this.#atTickEnd === null) {
      this.flush();
      return;
    }
    this.#isScheduled = true;
    this.#atTickEnd(this.#onTickEnd);
  }

  readonly #onTickEnd = (): void => {
    this.#isScheduled = false;
    if (!this.isBlocked) this.flush();
  };

  /** Writes as much as the socket accepts. Call it when the socket has drained. */
  flush(): void {
    this.isBlocked = false;
    if (this.#isClosed) return;
    this.#finishChunk();

    const chunks = this.#chunks;
    const socket = this.#socket;
    let bytes = 0;
    if (this.#written < chunks.length) {
      // Corking pays off only for several chunks; for a single one it is pure overhead.
      const isSingle = chunks.length - this.#written === 1;
      if (!isSingle) socket.cork();
      while (this.#written < chunks.length && bytes < FLUSH_BYTES) {
        const chunk = chunks[this.#written++] as Uint8Array;
        bytes += chunk.length;
        socket.write(chunk);
      }
      if (!isSingle) socket.uncork();
      this.#bytes -= bytes;
      this.isBlocked = socket.writableNeedDrain;
    }

    if (this.#written === chunks.length) {
      this.#chunks = [];
      this.#written = 0;
    } else {
      this.#schedule();
    }
    this.#onFlushed();
  }

  /** Discards everything that is queued. */
  close(): void {
    this.#isClosed = true;
    this.#chunks = [];
    this.#slab = null;
    this.#slabStart = this.#slabEnd = 0;
    this.#written = 0;
    this.#bytes = 0;
  }
}

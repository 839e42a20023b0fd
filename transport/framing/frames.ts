// The wire format of a connection: length-prefixed frames, their kinds, and the decoder that splits a TCP stream into
// them. outbox.ts encodes them.

import { FrameError } from "../errors.js";

/** The first four bytes of an HTTP response, "HTTP", read as the length of a frame. */
const HTTP_PREFIX = 0x48_54_54_50;
const HTTP_PORT_MESSAGE = `this is an HTTP port, such as a node's httpPort; give the node's own port, the one in its "nodes" setting`;

/**
 * A frame is a 4-byte big-endian length, a 1-byte kind, a 4-byte request id and the body. The length counts the bytes
 * after it. Bodies, apart from a request's method name, are MessagePack values written by `encode` of runtime/.
 */
export const FrameKind = {
  /** The handshake frames, in order. `refused` can replace any of them. */
  hello: 1,
  challenge: 2,
  proof: 3,
  welcome: 4,
  refused: 5,
  /** The body is a 2-byte name length, the name "Service.Method", and the arguments. */
  request: 6,
  /** The body is the handler's result. */
  reply: 7,
  /** The body is [code, message] of a RemoteError. */
  error: 8,
  /** The server has reached a limit and will not reply to this request. */
  busy: 9,
  ping: 10,
  pong: 11,
} as const;

export const LENGTH_BYTES = 4;
/** A frame's length counts these bytes and its body. */
export const KIND_AND_ID_BYTES = 5;
/** All bytes before a frame's body. */
export const PREFIX_BYTES = LENGTH_BYTES + KIND_AND_ID_BYTES;

const FIRST_PARTIAL_BYTES = 1024;
/** A reassembly buffer up to this size is reused for the next fragmented frame. */
const KEPT_PARTIAL_BYTES = 64 << 10;

/**
 * Handles one frame. `body` is a view that is valid only during the call. Returns false to stop decoding, because the
 * connection has been closed.
 */
export type OnFrame = (kind: number, id: number, body: Buffer) => boolean;

/**
 * Splits a byte stream into frames. A frame that lies within one chunk, as nearly all do, is not copied. A fragmented
 * frame is reassembled in a buffer that grows with the bytes received, never with the length that the sender claims.
 */
export class FrameDecoder {
  /** The largest frame length accepted. It may change between frames. */
  maxBytes: number;
  /** The reassembly buffer. Its first `#pendingBytes` bytes are the start of the incomplete frame. */
  #partial: Buffer | null = null;
  #pendingBytes = 0;
  /** The number of frames so far that have needed reassembly. It serves as their sequence number. */
  #fragmentedFrames = 0;

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /** The bytes received of an incomplete frame. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** The size of the buffer allocated for an incomplete frame. */
  get heldBytes(): number {
    return this.#pendingBytes === 0 ? 0 : (this.#partial as Buffer).length;
  }

  /** A sequence number that identifies the incomplete frame, or 0 if there is none. */
  get pendingFrameNumber(): number {
    return this.#pendingBytes === 0 ? 0 : this.#fragmentedFrames;
  }

  /** Decodes a chunk. @throws FrameError if a length is out of bounds; the decoder must not be used after that. */
  push(chunk: Buffer, onFrame: OnFrame): void {
    let at = 0;
    if (this.#pendingBytes > 0) {
      at = this.#complete(chunk, onFrame);
      if (at < 0) return;
    }
    const end = chunk.length;
    while (end - at >= LENGTH_BYTES) {
      const length = this.#lengthAt(chunk, at);
      const next = at + LENGTH_BYTES + length;
      if (next > end) break;
      if (!emit(chunk, at, next, onFrame)) return;
      at = next;
    }
    if (at < end) this.#keep(chunk, at, end);
  }

  /** Continues the incomplete frame. Returns the offset in `chunk` after that frame, or -1 if decoding stops here. */
  #complete(chunk: Buffer, onFrame: OnFrame): number {
    // Even the frame's length may be incomplete.
    let at = 0;
    if (this.#pendingBytes < LENGTH_BYTES) {
      at = Math.min(LENGTH_BYTES - this.#pendingBytes, chunk.length);
      this.#keep(chunk, 0, at);
      if (this.#pendingBytes < LENGTH_BYTES) return -1;
    }

    // Take as much of the rest as the chunk has. `#keep` may replace `#partial` with a larger buffer.
    const total = LENGTH_BYTES + this.#lengthAt(this.#partial as Buffer, 0);
    const missingBytes = total - this.#pendingBytes;
    const end = Math.min(at + missingBytes, chunk.length);
    this.#keep(chunk, at, end, total);
    if (this.#pendingBytes < total) return -1;

    const frame = this.#partial as Buffer;
    this.#pendingBytes = 0;
    if (frame.length > KEPT_PARTIAL_BYTES) this.#partial = null;
    return emit(frame, 0, total, onFrame) ? end : -1;
  }

  /** Appends bytes to the reassembly buffer. `total` is the frame's full size, if known. */
  #keep(chunk: Buffer, start: number, end: number, total = Infinity): void {
    if (this.#pendingBytes === 0) this.#fragmentedFrames++;
    const needed = this.#pendingBytes + end - start;
    if (this.#partial === null || this.#partial.length < needed) {
      const capacity = Math.min(Math.max(needed, 2 * this.#pendingBytes), total);
      const grown = Buffer.allocUnsafeSlow(Math.max(capacity, FIRST_PARTIAL_BYTES));
      if (this.#partial !== null) this.#partial.copy(grown, 0, 0, this.#pendingBytes);
      this.#partial = grown;
    }
    chunk.copy(this.#partial, this.#pendingBytes, start, end);
    this.#pendingBytes = needed;
  }

  #lengthAt(bytes: Buffer, at: number): number {
    const length = bytes.readUInt32BE(at);
    if (length < KIND_AND_ID_BYTES || length > this.maxBytes) {
      if (length === HTTP_PREFIX) throw new FrameError(HTTP_PORT_MESSAGE);
      throw new FrameError(`a frame claims ${length} bytes; ${KIND_AND_ID_BYTES} to ${this.maxBytes} are allowed here`);
    }
    return length;
  }
}

function emit(bytes: Buffer, start: number, end: number, onFrame: OnFrame): boolean {
  const kind = bytes[start + LENGTH_BYTES] as number;
  return onFrame(kind, bytes.readUInt32BE(start + LENGTH_BYTES + 1), bytes.subarray(start + PREFIX_BYTES, end));
}

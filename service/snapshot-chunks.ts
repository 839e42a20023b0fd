// The framing of a service's snapshots. A state machine returns its state as chunks of bytes. `joinChunks` and
// `streamChunks` turn them into one stream, and `SnapshotChunks` reads them back for a restore. The stream is a magic
// number, each chunk after its 4-byte length, and an end marker.
//
// Writing or restoring a large snapshot must not block the event loop, so both pause now and then. They wait with the
// runtime's `atTickEnd`, which calls back after the pending I/O callbacks. A runtime without it, such as a simulated
// one, never pauses.

import {
  concatBytes,
  hasMethod,
  Internal,
  InvalidArgumentError,
  InvariantError,
  isBytes,
  SnapshotBlob,
  type Runtime,
} from "../runtime/index.js";
import { BlobReader } from "./blob-reader.js";

/**
 * The magic number of a chunked snapshot. Its first byte is invalid MessagePack, and no snapshot of data format 1 began
 * with it.
 */
const MAGIC = Uint8Array.of(0xc1, 0x6b, 0x76, 0x72);
const LENGTH_BYTES = 4;
/** The end marker, which follows the last chunk instead of a length. */
const END = 0xffff_ffff;
/**
 * Snapshot chunks are buffered into writes of about this size: small enough to take a millisecond, large enough to be
 * efficient on disk.
 */
const WRITE_BYTES = 256 << 10;
/** The write buffer starts a quarter larger than a write, because the last chunk of a write usually overshoots. */
const MIN_BUFFER_BYTES = WRITE_BYTES + WRITE_BYTES / 4;
/**
 * If the log grows faster than the snapshot is written, the snapshot is "behind". Its writes are then this many times
 * as large, because each write must wait for a turn of a busy event loop.
 */
const CATCH_UP_FACTOR = 8;
/** The snapshot's write buffer is flushed early if filling it has taken this long. */
const MAX_FILL_MS = 10;
/** Throttles a snapshot: after each write, the writer sleeps this many times as long as the write took. */
const THROTTLE_FACTOR = 6;
/**
 * Caps the throttling sleep. A paused process or a stalled disk inflates the measured time, and the log grows during
 * the sleep.
 */
const MAX_THROTTLE_MS = 1000;
/** A restore yields to the event loop after this much work. */
const SLICE_MS = 5;
/** A snapshot up to this size is restored in a few milliseconds, so it need not yield. */
const SMALL_SNAPSHOT_BYTES = 1 << 20;

/**
 * Serializes a snapshot's chunks as a length-prefixed stream. Each chunk is copied once, by `concatBytes`, because the
 * state machine may reuse its buffer.
 */
export function joinChunks(chunks: Iterable<Uint8Array>): Uint8Array[] {
  const stream: Uint8Array[] = [MAGIC];
  for (const chunk of checkChunks(chunks)) stream.push(encodeLength(chunk.length), concatBytes([chunk]));
  stream.push(encodeLength(END));
  return stream;
}

/**
 * Like `joinChunks`, but incremental and throttled, so that it does not block the event loop. `chunks` must be a
 * point-in-time view that later commands do not change. Each yielded buffer is valid only until the next one is
 * requested. The throttle is off while `isBehind` returns true.
 */
export async function* streamChunks(
  chunks: Iterable<Uint8Array>,
  { atTickEnd, clock }: Pick<Runtime, "atTickEnd" | "clock">,
  writeBytes = WRITE_BYTES,
  isBehind = (): boolean => false,
): AsyncGenerator<Uint8Array> {
  const buffer = new WriteBuffer();
  buffer.add(MAGIC);

  const iterator = checkChunks(chunks)[Symbol.iterator]();
  let fillingBeganAt = clock.now();
  const hasFilledTooLong = (): boolean => atTickEnd !== undefined && clock.now() - fillingBeganAt >= MAX_FILL_MS;
  for (let next = iterator.next(); !next.done; next = iterator.next()) {
    buffer.add(encodeLength(next.value.length));
    buffer.add(next.value);

    // Check the time as well as the size, because small chunks may still be slow to produce.
    const wantedBytes = isBehind() ? writeBytes * CATCH_UP_FACTOR : writeBytes;
    const hasRoom = buffer.length < wantedBytes;
    if (hasRoom && !hasFilledTooLong()) continue;
    yield buffer.take();

    // Pause before the next write: only for one turn of the event loop if the snapshot is behind, and else to throttle.
    const workedMs = clock.now() - fillingBeganAt;
    if (atTickEnd !== undefined && isBehind()) {
      await new Promise<void>((resolve) => atTickEnd(resolve));
    } else if (atTickEnd !== undefined && workedMs > 0) {
      await clock.sleep(Math.min(workedMs * THROTTLE_FACTOR, MAX_THROTTLE_MS));
    }
    fillingBeganAt = clock.now();
  }

  buffer.add(encodeLength(END));
  yield buffer.take();
}

/** Collects the bytes of one write. It reuses its memory, so that it creates no garbage. */
class WriteBuffer {
  length = 0;
  #bytes = new Uint8Array(0);

  /** Appends a copy of `bytes`. */
  add(bytes: Uint8Array): void {
    const length = this.length + bytes.length;
    if (length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(length, 2 * this.#bytes.length, MIN_BUFFER_BYTES));
      grown.set(this.#bytes.subarray(0, this.length));
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, this.length);
    this.length = length;
  }

  /** Empties the buffer, and returns a view of what it held. The next `add` overwrites those bytes. */
  take(): Uint8Array {
    const taken = this.#bytes.subarray(0, this.length);
    this.length = 0;
    return taken;
  }
}

function encodeLength(value: number): Uint8Array {
  const bytes = new Uint8Array(LENGTH_BYTES);
  new DataView(bytes.buffer).setUint32(0, value);
  return bytes;
}

/** The inverse of `encodeLength`: reads a big-endian integer. */
const decodeLength = (prefix: Uint8Array): number => prefix.reduce((sum, byte) => sum * 256 + byte, 0);

/**
 * Checks that `chunks`, which a state machine's `method` has returned, is a list, and returns it unchanged. The
 * elements are not checked, because that would consume the list.
 * @throws InvalidArgumentError
 */
export function checkIsChunkList(method: string, chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
  // A Uint8Array is iterable too, but yields numbers.
  if (!hasMethod(chunks, Symbol.iterator) || isBytes(chunks)) throw notChunksError(method, chunks);
  return chunks;
}

function* checkChunks(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
  for (const chunk of checkIsChunkList("snapshot", chunks)) {
    if (!isBytes(chunk)) throw notChunksError("snapshot", chunk);
    yield chunk;
  }
}

function notChunksError(method: string, found: unknown): InvalidArgumentError {
  // If `snapshot()` wrongly returned a promise, nothing awaits it, and its rejection must not end the process.
  if (found instanceof Promise) found.catch(() => {});
  const rule = `${method}() of a state machine must return a list of Uint8Arrays`;
  return new InvalidArgumentError(`${rule}, not ${describeMistake(found)}`);
}

function describeMistake(found: unknown): string {
  if (found instanceof Promise) return "a promise; make it synchronous";
  if (hasMethod(found, Symbol.asyncIterator)) return "an async iterable; make it synchronous";
  if (isBytes(found)) return "one Uint8Array; return [bytes]";
  return `${found === null ? "null" : typeof found}; return the state as in [Buffer.from(JSON.stringify(state))]`;
}

/**
 * Iterates over the chunks of a stored snapshot. Each is a copy that the state machine may keep and modify. `for` reads
 * them synchronously, and `for await` yields to the event loop in between. A new loop resumes after the last chunk that
 * was read.
 */
export class SnapshotChunks implements IterableIterator<Uint8Array, undefined>, AsyncIterable<Uint8Array> {
  readonly #reader: BlobReader;
  readonly #runtime: Pick<Runtime, "atTickEnd" | "clock"> | undefined;
  /** Throws if the heap is about to overflow. */
  #checkHeap: (() => void) | undefined;
  #isDone = false;
  #sliceBegan: number;
  /** Whether the snapshot has data format 1: a single chunk without the magic number. */
  readonly isOld: boolean;
  /**
   * @internal True if the server is loading this snapshot from its own storage as it starts. False if, for example, the
   * leader sent it. In the first case, a state machine may put off some of its decoding, to start sooner.
   */
  isOwnSnapshot = false;
  /**
   * @internal Whether this iterator lends out views of its own buffers, instead of copies. A state machine that changes
   * no chunk may turn this on.
   */
  lendsChunks = false;

  constructor(data: SnapshotBlob, runtime?: Pick<Runtime, "atTickEnd" | "clock">);
  /** @internal The reader must have buffered the snapshot's first bytes. */
  constructor(data: BlobReader, runtime?: Pick<Runtime, "atTickEnd" | "clock">);
  constructor(data: SnapshotBlob | BlobReader, runtime?: Pick<Runtime, "atTickEnd" | "clock">) {
    this.#reader = data instanceof BlobReader ? data : new BlobReader(data);
    this.#runtime = runtime;
    this.#sliceBegan = runtime?.clock.now() ?? 0;

    const start = this.#reader.peek(Math.min(MAGIC.length, data.length));
    this.isOld = !MAGIC.every((byte, i) => start[i] === byte);
    if (!this.isOld) this.#reader.take(MAGIC.length);
  }

  /**
   * @internal Makes the restore check the heap before each step, so that it fails with an error before V8 runs out of
   * memory. `logBytes` returns the size of the log after the snapshot, which must fit too. `makeCheck` creates the
   * check. The caller takes it from the runtime, which offers it under the same symbol as this method.
   */
  [Internal.guardHeap](makeCheck: Runtime[typeof Internal.guardHeap], logBytes?: () => number): void {
    this.#checkHeap = makeCheck?.(() => this.progress, logBytes);
  }

  /** @internal The part of the snapshot that has been read, from 0 to 1. */
  get progress(): number {
    return 1 - this.#reader.left / this.#reader.length;
  }

  /** @internal Whether all remaining chunks are in memory, so that `for` can read them. */
  get isBuffered(): boolean {
    return this.#reader.isBuffered;
  }

  /** @internal Reads the next chunk into memory, or with `isAll` all remaining ones. */
  async prefetch(isAll = false): Promise<void> {
    // An old snapshot is a single chunk, so its next chunk is all of it.
    const wantsAll = isAll || this.isOld;
    await this.#reader.buffer(wantsAll ? Infinity : LENGTH_BYTES);
    if (this.isBuffered) return;

    // The read above has brought in the next chunk's length. Now read the chunk itself.
    const chunkLength = decodeLength(this.#reader.peek(LENGTH_BYTES));
    await this.#reader.buffer(LENGTH_BYTES + chunkLength);
  }

  /**
   * Whether the chunks hold too many bytes for a plain `for`, so that a restore should use `for await`. That is so if
   * some are still on disk, or if reading them all at once would block the event loop.
   */
  get areMany(): boolean {
    return !this.isBuffered || (this.#runtime?.atTickEnd !== undefined && this.#reader.length > SMALL_SNAPSHOT_BYTES);
  }

  next(): IteratorResult<Uint8Array, undefined> {
    if (this.#isDone) return { done: true, value: undefined };
    this.#checkHeap?.();

    const reader = this.#reader;
    if (this.isOld) {
      // A snapshot of data format 1 has no framing: all of it is one chunk.
      this.#isDone = true;
      return { done: false, value: reader.take(reader.length) };
    }

    const size = decodeLength(reader.take(LENGTH_BYTES));
    if (size !== END) return { done: false, value: reader.take(size, this.lendsChunks) };

    this.#isDone = true;
    if (reader.left > 0) throw new InvariantError("the snapshot is damaged: there are bytes after its last chunk");
    return { done: true, value: undefined };
  }

  /** Returns the next chunk. @throws InvariantError if there is none. */
  take(): Uint8Array {
    const { value } = this.next();
    if (value === undefined) throw new InvariantError("the snapshot is damaged: a chunk is missing");
    return value;
  }

  [Symbol.iterator](): this {
    return this;
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array, undefined> {
    return {
      next: async () => {
        await this.pauseIfLong();
        if (!this.isBuffered) await this.prefetch();
        return this.next();
      },
    };
  }

  /** @internal Yields to the event loop if the restore has used up its time slice. */
  async pauseIfLong(): Promise<void> {
    this.#checkHeap?.();
    const { atTickEnd, clock } = this.#runtime ?? {};
    if (atTickEnd === undefined || clock === undefined || clock.now() - this.#sliceBegan < SLICE_MS) return;
    await new Promise<void>((resolve) => atTickEnd(resolve));
    this.#sliceBegan = clock.now();
  }
}

/**
 * Opens a snapshot whose bytes are on disk, and not in memory. If `isStreamed`, the caller must use `for await`, or
 * call `prefetch` before each chunk. Otherwise the whole snapshot is read first.
 */
export async function openChunks(data: SnapshotBlob, runtime: Runtime, isStreamed: boolean): Promise<SnapshotChunks> {
  const bytes = new BlobReader(data);
  await bytes.buffer(isStreamed ? MAGIC.length : data.length);
  return new SnapshotChunks(bytes, runtime);
}

/** The inverse of `joinChunks`. The stream may be split at any boundaries. */
export function splitChunks(stream: readonly Uint8Array[]): Uint8Array[] {
  return [...new SnapshotChunks(new SnapshotBlob(stream))];
}

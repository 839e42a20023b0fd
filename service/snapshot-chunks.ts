import { SnapshotBlob, concatBytes, InvalidArgumentError, InvariantError, type Runtime } from "../runtime/index.js";

/**
 * The magic number of a chunked snapshot. Its first byte is invalid MessagePack, and no snapshot of release 0.1 began with it.
 */
const MAGIC = Uint8Array.of(0xc1, 0x6b, 0x76, 0x72);
const LENGTH_BYTES = 4;
/** The end marker, which follows the last chunk instead of a length. */
const END = 0xffff_ffff;
/**
 * Snapshot chunks are buffered into writes of about this size: small enough to take a millisecond, large enough to be efficient on
 * disk.
 */
const WRITE_BYTES = 256 << 10;
/** A snapshot that is behind makes its writes this many times as large, because each one waits for a tick of a busy event loop. */
const CATCH_UP_FACTOR = 8;
/** The snapshot's write buffer is flushed early if filling it has taken this long. */
const MAX_FILL_MS = 10;
/** Throttles a snapshot: after each write, the writer sleeps this many times as long as the write took. */
const THROTTLE_FACTOR = 6;
/**
 * Caps the throttling sleep. A paused process or a stalled disk inflates the measured time, and the log grows during the sleep.
 */
const MAX_THROTTLE_MS = 1000;
/** A restore yields to the event loop after this much work. */
const SLICE_MS = 5;
/** A snapshot up to this size is restored in a few milliseconds, so it need not yield. */
const SMALL_SNAPSHOT_BYTES = 1 << 20;

/** Serializes a snapshot's chunks as a length-prefixed stream. Each chunk is copied once, into a buffer of its own size. */
export function joinChunks(chunks: Iterable<Uint8Array>): Uint8Array[] {
  const stream: Uint8Array[] = [MAGIC];
  for (const chunk of checkChunks(chunks)) stream.push(uint32(chunk.length), concatBytes([chunk]));
  stream.push(uint32(END));
  return stream;
}

/**
 * Like `joinChunks`, but incremental and throttled, so that it does not block the event loop. `chunks` must be a point-in-time
 * view that later commands do not change. Each yielded buffer is valid only until the next one is requested. The throttle is off
 * while `isBehind` returns true.
 */
export async function* streamChunks(
  chunks: Iterable<Uint8Array>,
  { atTurnEnd, clock }: Pick<Runtime, "atTurnEnd" | "clock">,
  writeBytes = WRITE_BYTES,
  isBehind = (): boolean => false,
): AsyncGenerator<Uint8Array> {
  const buffer = new WriteBuffer();
  buffer.add(MAGIC);
  const iterator = checkChunks(chunks)[Symbol.iterator]();
  let begun = clock.now();
  for (let next = iterator.next(); !next.done; next = iterator.next()) {
    buffer.add(uint32(next.value.length));
    buffer.add(next.value);
    // Check the time as well as the size, because small chunks may still be slow to produce.
    const wanted = isBehind() ? writeBytes * CATCH_UP_FACTOR : writeBytes;
    if (buffer.length < wanted && (atTurnEnd === undefined || clock.now() - begun < MAX_FILL_MS)) continue;
    yield buffer.take();
    const workedMs = clock.now() - begun;
    if (atTurnEnd !== undefined && isBehind()) await new Promise<void>((resolve) => atTurnEnd(resolve));
    else if (atTurnEnd !== undefined && workedMs > 0)
      await clock.sleep(Math.min(workedMs * THROTTLE_FACTOR, MAX_THROTTLE_MS));
    begun = clock.now();
  }
  buffer.add(uint32(END));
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
      const grown = new Uint8Array(Math.max(length, 2 * this.#bytes.length, WRITE_BYTES + WRITE_BYTES / 4));
      grown.set(this.#bytes.subarray(0, this.length));
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, this.length);
    this.length = length;
  }

  take(): Uint8Array {
    const taken = this.#bytes.subarray(0, this.length);
    this.length = 0;
    return taken;
  }
}

function uint32(value: number): Uint8Array {
  const bytes = new Uint8Array(LENGTH_BYTES);
  new DataView(bytes.buffer).setUint32(0, value);
  return bytes;
}

function* checkChunks(chunks: unknown): Iterable<Uint8Array> {
  if (typeof (chunks as Iterable<unknown> | undefined)?.[Symbol.iterator] !== "function") throw notChunks(chunks);
  for (const chunk of chunks as Iterable<unknown>) {
    if (!(chunk instanceof Uint8Array)) throw notChunks(chunk);
    yield chunk;
  }
}

function notChunks(found: unknown): InvalidArgumentError {
  // If `snapshot()` wrongly returned a promise, nothing awaits it, and its rejection must not end the process.
  if (found instanceof Promise) found.catch(() => {});
  const what = found instanceof Promise ? "a promise" : found === null ? "null" : typeof found;
  return new InvalidArgumentError(`snapshot() of a state machine must return a list of Uint8Arrays, not ${what}`);
}

/**
 * Iterates over the chunks of a stored snapshot. Each is a copy that the state machine may keep and modify. `for` reads them
 * synchronously, and `for await` yields to the event loop in between. A new loop resumes after the last chunk that was read.
 */
export class SnapshotChunks implements IterableIterator<Uint8Array, undefined>, AsyncIterable<Uint8Array> {
  readonly #data: SnapshotBlob;
  readonly #runtime: Pick<Runtime, "atTurnEnd" | "clock"> | undefined;
  #at = 0;
  #isOver = false;
  #sliceBegan: number;
  /** Whether the snapshot has the format of release 0.1: a single chunk without the magic number. */
  readonly isOld: boolean;

  constructor(data: SnapshotBlob, runtime?: Pick<Runtime, "atTurnEnd" | "clock">) {
    this.#data = data;
    this.#runtime = runtime;
    this.#sliceBegan = runtime?.clock.now() ?? 0;
    const start = this.#take(Math.min(MAGIC.length, data.length));
    this.isOld = !MAGIC.every((byte, i) => start[i] === byte);
    if (this.isOld) this.#at = 0;
  }

  /** Whether the snapshot is large enough that a restore should use `for await`. */
  get areMany(): boolean {
    return this.#runtime?.atTurnEnd !== undefined && this.#data.length > SMALL_SNAPSHOT_BYTES;
  }

  next(): IteratorResult<Uint8Array, undefined> {
    if (this.#isOver) return { done: true, value: undefined };
    const { length } = this.#data;
    this.#isOver = this.isOld;
    if (this.isOld) return { done: false, value: this.#take(length) };
    const size = this.#take(LENGTH_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
    if (size !== END) return { done: false, value: this.#take(size) };
    this.#isOver = true;
    if (this.#at < length) throw new InvariantError("the snapshot is damaged: there are bytes after its last chunk");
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
        return this.next();
      },
    };
  }

  /** @internal Yields to the event loop if the restore has used up its time slice. */
  async pauseIfLong(): Promise<void> {
    const { atTurnEnd, clock } = this.#runtime ?? {};
    if (atTurnEnd === undefined || clock === undefined || clock.now() - this.#sliceBegan < SLICE_MS) return;
    await new Promise<void>((resolve) => atTurnEnd(resolve));
    this.#sliceBegan = clock.now();
  }

  #take(length: number): Uint8Array {
    if (this.#at + length > this.#data.length) throw new InvariantError("the snapshot is damaged: it is truncated");
    const found = this.#data.at(this.#at, length);
    this.#at += length;
    return concatBytes(found === null ? [] : [found]);
  }
}

/** The inverse of `joinChunks`. The stream may be split at any boundaries. */
export function splitChunks(stream: readonly Uint8Array[]): Uint8Array[] {
  return [...new SnapshotChunks(new SnapshotBlob(stream))];
}

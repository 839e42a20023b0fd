import { SnapshotBlob, concatBytes, InvalidArgumentError, InvariantError, type Runtime } from "../runtime/index.js";

/** Begins every snapshot that holds parts. No MessagePack begins with its first byte, nor did any snapshot of version 0.1. */
const MARK = Uint8Array.of(0xc1, 0x6b, 0x76, 0x72);
const LENGTH_BYTES = 4;
/** Stands behind the last part, in the place of a length. */
const END = 0xffff_ffff;
/** A stream goes out in pieces of about this size: small enough to cost a millisecond, large enough for a disk. */
const PIECE_BYTES = 256 << 10;
/** A piece ends early after this much work. */
const LONGEST_PIECE_MS = 10;
/** After each piece everything else gets this many times as long as the piece took. */
const REST = 6;
/** A process that slept, or a disk that hung, took long for other reasons: the log must not grow for twice that time. */
const LONGEST_REST_MS = 1000;
/** A restore works for so long, then everything else gets its turn. */
const SLICE_MS = 5;
/** So much is restored in a few milliseconds. */
const FEW_BYTES = 1 << 20;

/** The parts of a snapshot as one stream of bytes, each behind its length. Each is copied once, to its own size. */
export function joinChunks(parts: Iterable<Uint8Array>): Uint8Array[] {
  const stream: Uint8Array[] = [MARK];
  for (const part of checkParts(parts)) stream.push(uint32(part.length), concatBytes([part]));
  stream.push(uint32(END));
  return stream;
}

/**
 * The same stream, made in slices that hold up nothing else: `parts` must give what they would have given at once. Each piece is
 * valid until the next one is asked for.
 */
export async function* streamChunks(
  parts: Iterable<Uint8Array>,
  { atTurnEnd, clock }: Pick<Runtime, "atTurnEnd" | "clock">,
  pieceBytes = PIECE_BYTES,
): AsyncGenerator<Uint8Array> {
  const piece = new Piece();
  piece.add(MARK);
  const iterator = checkParts(parts)[Symbol.iterator]();
  let begun = clock.now();
  for (let next = iterator.next(); !next.done; next = iterator.next()) {
    piece.add(uint32(next.value.length));
    piece.add(next.value);
    // Parts may be small and still take long to make.
    if (piece.length < pieceBytes && (atTurnEnd === undefined || clock.now() - begun < LONGEST_PIECE_MS)) continue;
    yield piece.take();
    const workedMs = clock.now() - begun;
    if (atTurnEnd !== undefined && workedMs > 0) await clock.sleep(Math.min(workedMs * REST, LONGEST_REST_MS));
    begun = clock.now();
  }
  piece.add(uint32(END));
  yield piece.take();
}

/** Bytes that are put together for one write, again and again in the same memory: the collector never sees them. */
class Piece {
  length = 0;
  #bytes = new Uint8Array(0);

  /** Copies them. */
  add(bytes: Uint8Array): void {
    const length = this.length + bytes.length;
    if (length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(length, PIECE_BYTES + PIECE_BYTES / 4));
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

function* checkParts(parts: unknown): Iterable<Uint8Array> {
  if (typeof (parts as Iterable<unknown> | undefined)?.[Symbol.iterator] !== "function") throw notParts(parts);
  for (const part of parts as Iterable<unknown>) {
    if (!(part instanceof Uint8Array)) throw notParts(part);
    yield part;
  }
}

function notParts(found: unknown): InvalidArgumentError {
  // Nobody waits for it: if it fails, that must not end the process.
  if (found instanceof Promise) found.catch(() => {});
  const what = found instanceof Promise ? "a promise" : found === null ? "null" : typeof found;
  return new InvalidArgumentError(`snapshot() of a state machine must give a list of Uint8Arrays, not ${what}`);
}

/**
 * The parts that a state machine once gave, each a copy that it may keep and change. `for` gives them all at once,
 * `for await` lets everything else have its turn in between. A new loop continues after the last part that was taken.
 */
export class SnapshotChunks implements IterableIterator<Uint8Array, undefined>, AsyncIterable<Uint8Array> {
  readonly #data: SnapshotBlob;
  readonly #runtime: Pick<Runtime, "atTurnEnd" | "clock"> | undefined;
  #at = 0;
  #isOver = false;
  #sliceBegan: number;
  /** Version 0.1 wrote it: as one part, without a mark. */
  readonly isOld: boolean;

  constructor(data: SnapshotBlob, runtime?: Pick<Runtime, "atTurnEnd" | "clock">) {
    this.#data = data;
    this.#runtime = runtime;
    this.#sliceBegan = runtime?.clock.now() ?? 0;
    const start = this.#take(Math.min(MARK.length, data.length));
    this.isOld = !MARK.every((byte, i) => start[i] === byte);
    if (this.isOld) this.#at = 0;
  }

  /** To restore from them takes long: `for await` is better. */
  get areMany(): boolean {
    return this.#runtime?.atTurnEnd !== undefined && this.#data.length > FEW_BYTES;
  }

  next(): IteratorResult<Uint8Array, undefined> {
    if (this.#isOver) return { done: true, value: undefined };
    const { length } = this.#data;
    this.#isOver = this.isOld;
    if (this.isOld) return { done: false, value: this.#take(length) };
    const size = this.#take(LENGTH_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
    if (size !== END) return { done: false, value: this.#take(size) };
    this.#isOver = true;
    if (this.#at < length) throw new InvariantError("the snapshot is damaged: there are bytes after its last part");
    return { done: true, value: undefined };
  }

  /** The next part. @throws InvariantError where there is none */
  take(): Uint8Array {
    const { value } = this.next();
    if (value === undefined) throw new InvariantError("the snapshot is damaged: it lacks a part");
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

  /** @internal Lets other work run if the restore has kept the thread for a slice. */
  async pauseIfLong(): Promise<void> {
    const { atTurnEnd, clock } = this.#runtime ?? {};
    if (atTurnEnd === undefined || clock === undefined || clock.now() - this.#sliceBegan < SLICE_MS) return;
    await new Promise<void>((resolve) => atTurnEnd(resolve));
    this.#sliceBegan = clock.now();
  }

  #take(length: number): Uint8Array {
    if (this.#at + length > this.#data.length) throw new InvariantError("the snapshot is damaged: it ends too early");
    const found = this.#data.at(this.#at, length);
    this.#at += length;
    return concatBytes(found === null ? [] : [found]);
  }
}

/** The parts that `joinChunks` was given, wherever the stream was cut since. */
export function splitChunks(stream: readonly Uint8Array[]): Uint8Array[] {
  return [...new SnapshotChunks(new SnapshotBlob(stream))];
}

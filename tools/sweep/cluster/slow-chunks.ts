// Makes the tiny snapshots of a simulated run behave like large ones: they are taken and restored in slow chunks, so
// that writes and faults can happen in between.

import { SnapshotBlob, concatBytes, type Clock, type Runtime } from "../../../runtime/index.js";
import { joinChunks, SnapshotChunks, type Replicated } from "../../../service/internal.js";
import type { Computer } from "../../../sim/internal.js";
import { hashBytes } from "../hash.js";

/** The simulated processor, or null if work takes no time. `code(n)` spends the time to encode or decode n bytes. */
type Worker = Pick<Computer, "code"> | null;
type State = Pick<Replicated<never, unknown>, "snapshot">;

/** Wraps a snapshot whose chunks are taken one by one, and detects whether concurrent writes leak into it. */
export class CheckedSnapshot implements Iterable<Uint8Array> {
  readonly #state: State;
  readonly #parts: Iterable<Uint8Array>;
  readonly #processor: Worker;
  readonly #onTaken: (bytes: Uint8Array, isWhole: boolean) => void;
  /** The hash of the state at the snapshot's start, or null while the state is unchanged. */
  #hash: number | null = null;

  /** `onTaken` is called once, after the last chunk. `isWhole` is true if the chunks equal the state at the start. */
  constructor(state: State, processor: Worker, onTaken: (bytes: Uint8Array, isWhole: boolean) => void) {
    this.#state = state;
    this.#parts = state.snapshot();
    this.#processor = processor;
    this.#onTaken = onTaken;
  }

  /** Call this before the state changes. The first call hashes the state, for the comparison with the chunks. */
  beforeChange(): void {
    this.#hash ??= hashBytes(concatBytes(joinChunks(this.#state.snapshot())));
  }

  *[Symbol.iterator](): Generator<Uint8Array> {
    const taken: Uint8Array[] = [];
    for (const part of this.#parts) {
      this.#processor?.code(part.length);
      taken.push(concatBytes([part]));
      yield part;
    }
    const bytes = concatBytes(joinChunks(taken));
    this.#onTaken(bytes, this.#hash === null || this.#hash === hashBytes(bytes));
  }
}

/** Yields the same chunks, with a delay after each in which other tasks run. */
export async function* slowly(
  pieces: AsyncIterable<Uint8Array>,
  clock: Clock,
  pieceMs: number,
): AsyncGenerator<Uint8Array> {
  for await (const piece of pieces) {
    yield piece;
    await clock.sleep(pieceMs);
  }
}

/** The chunks of a small snapshot, slowed down to take as long as those of a large one. */
export class SlowChunks extends SnapshotChunks {
  readonly #clock: Clock;
  readonly #processor: Worker;
  readonly #partMs: number;

  /** If `partMs` is 0, a chunk costs only the time for its bytes. */
  constructor(bytes: Uint8Array, runtime: Runtime, processor: Worker, partMs: number) {
    super(new SnapshotBlob([bytes]), runtime);
    this.#clock = runtime.clock;
    this.#processor = processor;
    this.#partMs = partMs;
  }

  override get areMany(): boolean {
    return this.#partMs > 0 || super.areMany;
  }

  override next(): IteratorResult<Uint8Array, undefined> {
    const next = super.next();
    this.#processor?.code(next.value?.length ?? 0);
    return next;
  }

  override [Symbol.asyncIterator](): AsyncIterator<Uint8Array, undefined> {
    const inner = super[Symbol.asyncIterator]();
    if (this.#partMs === 0) return inner;
    return { next: () => this.#clock.sleep(this.#partMs).then(() => inner.next()) };
  }
}

import { SnapshotBlob, concatBytes, type Clock, type Runtime } from "../../../runtime/index.js";
import { joinChunks, SnapshotChunks, type Replicated } from "../../../service/internal.js";
import type { Computer } from "../../../sim/internal.js";
import { hashBytes } from "../hash.js";

type Worker = Pick<Computer, "code"> | null;
type State = Pick<Replicated<never, unknown>, "snapshot">;

/** A snapshot whose parts are asked for one after the other. Finds out whether writes that come in between get into it. */
export class Taking implements Iterable<Uint8Array> {
  readonly #state: State;
  readonly #parts: Iterable<Uint8Array>;
  readonly #processor: Worker;
  readonly #onTaken: (bytes: Uint8Array, isWhole: boolean) => void;
  /** Of the state as it was; null: nothing has changed since. */
  #hash: number | null = null;

  /** `onTaken` is told once, when the last part was taken. `isWhole`: they are the state as it was at the beginning. */
  constructor(state: State, processor: Worker, onTaken: (bytes: Uint8Array, isWhole: boolean) => void) {
    this.#state = state;
    this.#parts = state.snapshot();
    this.#processor = processor;
    this.#onTaken = onTaken;
  }

  /** The state is about to change. */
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

/** The parts of a small snapshot, which take as long as those of a large one. */
export class SlowChunks extends SnapshotChunks {
  readonly #clock: Clock;
  readonly #processor: Worker;
  readonly #partMs: number;

  /** `partMs` 0: only their bytes take time. */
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

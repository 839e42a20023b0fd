// Keeps the exports of a group's leader, and throttles writes that outrun one. An export is the byte stream from which
// the mover copies a shard to another group: the shard's snapshot, and then its later writes (transfer.ts).
//
// An export is no part of the replicated state: only the leader has it, and the next leader starts another. While its
// shard serves, writers earn one byte for every two that the mover reads, so the copy catches up. Beyond that credit
// they are in debt, and each request is delayed in proportion to the debt and to its own size. A delay cannot slow
// enough writers down to the speed of a thin link, so beyond a limit on the debt, requests wait until it has fallen.

import { encodeIntoSharedBuffer, poll, type Runtime } from "../../runtime/index.js";
import { randomToken, type Frozen, type ReadableState } from "../../service/internal.js";
import type { KvStore, WriteContext, WriteOp } from "../../kvraft/internal.js";
import { Outcome, type ExportPart } from "../protocol.js";
import type { Slot } from "./slot.js";
import { Export } from "./transfer.js";
import type { Vote } from "./vote.js";

/**
 * The mover reads an export in parts of `partBytes`. Writers begin with a credit of this many parts. The constants
 * below count in this unit, which is 1 MiB by default.
 */
const UNIT_PARTS = 4;
/** The delay of a request of one unit, at a debt of one unit. */
const DELAY_MS = 100;
/** A smaller request counts as this size, or a writer of small values would hardly be delayed. */
const MIN_REQUEST_UNITS = 1 / 256;
/** A longer delay would make a client look for another leader. */
const MAX_DELAY_MS = 500;
/** Above this debt, requests are held. That bounds the export's memory, and the time that the copy takes. */
const MAX_DEBT_UNITS = 8;
const HOLD_POLL_MS = 100;
/** An export of a serving shard is given up after this time without a read, because its mover has died. */
export const MAX_IDLE_MS = 30_000;

interface Running {
  readonly stream: Export;
  readonly vote: Vote | undefined;
  readAtMs: number;
}

export class Exports {
  readonly #replica: ReadableState;
  readonly #runtime: Runtime;
  readonly #partBytes: number;
  readonly #running = new Map<KvStore, Running>();

  constructor(replica: ReadableState, runtime: Runtime, partBytes: number) {
    this.#replica = replica;
    this.#runtime = runtime;
    this.#partBytes = partBytes;
  }

  get size(): number {
    return this.#running.size;
  }

  /** Returns a part of a serving or frozen shard. A read at offset 0 starts the export, unless there is one. */
  read({ store, state }: Slot & { readonly store: KvStore }, offset: number, maxBytes: number): ExportPart | Outcome {
    let running = this.#running.get(store);
    if (offset > (running?.stream.readBytes ?? 0)) return Outcome.superseded;
    // The export has the whole history of revisions, so that watches can resume at the new owner.
    running ??= this.start(
      store,
      this.#replica.freeze(() => store.snapshotWith(Infinity)),
    );
    running.readAtMs = this.#runtime.clock.now();
    const part = running.stream.read(offset, Math.min(maxBytes, this.#partBytes), state === "frozen");
    if (part === Outcome.damaged) this.delete(store);
    return part;
  }

  /** Starts the export of a snapshot that has just been taken. It replaces any other of the store. */
  start(store: KvStore, { view, signal }: Frozen<Iterable<Uint8Array>>, vote?: Vote): Running {
    signal.addEventListener("abort", this.clear);
    const running = { stream: new Export(randomToken(this.#runtime), view), vote, readAtMs: this.#runtime.clock.now() };
    this.#running.set(store, running);
    return running;
  }

  voteOn(store: KvStore): Vote | undefined {
    return this.#running.get(store)?.vote;
  }

  /**
   * Encodes a part, and returns a promise if the part must wait for the vote in which the other replicas confirm the
   * export (vote.ts).
   */
  untilVoted(store: KvStore, offset: number, maxBytes: number): Promise<void> | null {
    const running = this.#running.get(store);
    if (running?.vote === undefined || offset > running.stream.readBytes) return null;
    running.stream.encodeBeyond(offset + Math.min(maxBytes, this.#partBytes));
    return running.vote.advance();
  }

  /** Appends a write that has just been applied to the export of its store, if there is one. */
  onWrite(store: KvStore, op: WriteOp, context: WriteContext): void {
    this.#deleteIfIdle(store);
    this.#running.get(store)?.stream.add(store, op, context);
  }

  /**
   * Returns a promise if a request must wait before it is proposed. `storeOf` returns the store that one of its
   * commands writes.
   */
  throttle<C>(commands: readonly C[], storeOf: (command: C) => KvStore | undefined): Promise<unknown> | null {
    const { clock } = this.#runtime;
    const mayProceed = (): boolean => !commands.some((command) => this.#holdsWrites(storeOf(command)));
    if (!mayProceed()) return poll(clock, { intervalMs: HOLD_POLL_MS }, mayProceed);

    const delayMs = this.#delayOf(commands, storeOf);
    return delayMs > 0 ? clock.sleep(delayMs) : null;
  }

  #holdsWrites(store: KvStore | undefined): boolean {
    if (store === undefined) return false;
    this.#deleteIfIdle(store);
    return this.#debtOf(store) > MAX_DEBT_UNITS;
  }

  #deleteIfIdle(store: KvStore): void {
    const running = this.#running.get(store);
    if (running !== undefined && this.#runtime.clock.now() - running.readAtMs > MAX_IDLE_MS) this.delete(store);
  }

  #delayOf<C>(commands: readonly C[], storeOf: (command: C) => KvStore | undefined): number {
    let debt = 0;
    let bytes = 0;
    for (const command of commands) {
      const store = storeOf(command);
      const own = store === undefined ? 0 : this.#debtOf(store);
      if (own <= 0) continue;
      debt = Math.max(debt, own);
      bytes += encodeIntoSharedBuffer(command).length;
    }
    return Math.min(MAX_DELAY_MS, Math.floor(DELAY_MS * debt * Math.max(MIN_REQUEST_UNITS, bytes / this.#unitBytes)));
  }

  delete(store: KvStore): void {
    this.#running.delete(store);
  }

  readonly clear = (): void => this.#running.clear();

  get #unitBytes(): number {
    return UNIT_PARTS * this.#partBytes;
  }

  #debtOf(store: KvStore): number {
    const stream = this.#running.get(store)?.stream;
    return stream === undefined ? 0 : (stream.changedBytes - stream.readBytes / 2) / this.#unitBytes - 1;
  }
}

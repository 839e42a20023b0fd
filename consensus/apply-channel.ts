// applyCh, the channel from the log to the service. It delivers only committed commands, each once and in order, or a
// snapshot in place of some. The consumer pulls, so a slow service never blocks Raft, as a full Go channel would.
//
// Two indexes follow the consumer. When it takes the command at index 7, `takenIndex` becomes 7. Only when it asks for
// the next message is that command known to be finished, and `appliedIndex` becomes 7 too.
//
// The driver (driver.ts) wakes the channel when entries commit. The store's consumer is `#applyLoop` in
// service/server/rsm.ts.

import { assert, concatBytes, decode, KvraftError, MICROTASK, type Runtime } from "../runtime/index.js";
import { EntryType, isPaged, lengthOf, type CommittedEntries, type Entry, type Snapshot } from "./core/index.js";
import type { EntryRun } from "./engine.js";
import type { ApplyMessages, ApplyMsg } from "./types.js";

/**
 * Maximum commands decoded ahead of the consumer. The rest stay in the log, so a slow consumer blocks nothing and fills
 * no queue.
 */
const BATCH_COMMANDS = 64;
/** A batch of decoded commands also ends at this many bytes, because they take heap space. */
const BATCH_BYTES = 1 << 20;
/** Entries whose data is only on disk (paged entries) are read ahead up to `BATCH_BYTES`, or up to this many. */
const READ_AHEAD_ENTRIES = 8192;
/**
 * The consumer's time slice, after which the channel yields to the event loop. Promises alone never yield, so a long
 * log or slow commands would delay heartbeats.
 */
const TIME_SLICE_MS = 5;

type Result = IteratorResult<ApplyMsg, undefined>;

/** The channel's source of committed entries. The log itself serves as the apply queue. */
export interface CommittedLog {
  readonly commitIndex: number;
  readonly log: CommittedEntries;
}

/** @internal Reads back the entries whose data is only on disk (paged entries), so that they can be applied. */
export interface PagedSource {
  read(run: EntryRun): Promise<Entry[]>;
  /** Called if an entry that must be applied cannot be read. */
  onFailed(error: Error): void;
}

/**
 * applyCh: a pull-based iterator over the committed commands, in log order. Requesting a message acknowledges the
 * previous one, so `appliedIndex` follows the consumer. Entries without a command count as applied without being
 * delivered.
 */
export class ApplyChannel implements ApplyMessages, AsyncIterator<ApplyMsg, undefined> {
  /** The highest index that the consumer has finished applying (lastApplied in Figure 2). */
  appliedIndex: number;
  /** Called when `appliedIndex` grew. */
  onApplied: () => void = () => {};
  /** @internal The driver sets this if its storage can read entries back. Otherwise no entry is ever paged. */
  paged: PagedSource | undefined;
  readonly #source: CommittedLog;
  /** The entries that were last read from disk. */
  #readAhead: EntryRun | null = null;
  #isReading = false;
  #batch: ApplyMsg[] = [];
  /** The position in `#batch` of the next message to deliver. */
  #batchPosition = 0;
  /** The highest log index that applyCh has delivered to the service, or skipped because the entry has no command. */
  #takenIndex: number;
  /** An installed snapshot that has not been delivered yet. It goes before any command. */
  #queuedSnapshot: Snapshot | null = null;
  /** Resolves the consumer's pending `next()`. Null unless the consumer is waiting. */
  #waiter: ((result: Result) => void) | null = null;
  readonly #runtime: Pick<Runtime, "atTickEnd" | "clock">;
  /** When the waiting consumer was last handed a message. Its time slice is measured from then. */
  #lastWokenAt = 0;
  /** True while the channel yields to the event loop. It delivers nothing meanwhile, even if messages are ready. */
  #isYielding = false;
  /** The snapshot that the consumer is restoring. */
  #deliveredSnapshot: Snapshot | null = null;
  #isIterated = false;
  #isClosed = false;

  constructor(log: CommittedLog, appliedIndex: number, runtime: Pick<Runtime, "atTickEnd" | "clock">) {
    this.#source = log;
    this.#runtime = runtime;
    this.appliedIndex = appliedIndex;
    this.#takenIndex = appliedIndex;
  }

  get isWaiting(): boolean {
    return this.#waiter !== null;
  }

  /** The highest log index that applyCh has delivered or skipped. The service may still be applying that entry. */
  get takenIndex(): number {
    return this.#takenIndex;
  }

  [Symbol.asyncIterator](): AsyncIterator<ApplyMsg, undefined> {
    if (this.#isIterated) {
      throw new KvraftError("APPLYCH_TAKEN", "applyCh already has a consumer; iterate it only once");
    }
    this.#isIterated = true;
    return this;
  }

  next(): Promise<Result> {
    if (this.#waiter !== null) {
      return Promise.reject(
        new KvraftError("APPLYCH_BUSY", "applyCh.next() is already pending; await it before calling it again"),
      );
    }

    const message = this.poll();
    if (message !== undefined) return Promise.resolve({ value: message, done: false });
    if (this.#isClosed) return Promise.resolve({ value: undefined, done: true });
    return new Promise((resolve) => {
      this.#waiter = resolve;
    });
  }

  /**
   * Like `next`, but without a promise. Returns undefined if no message is ready, or if the consumer has used up its
   * time slice. The consumer should then await `next()`.
   */
  poll(): ApplyMsg | undefined {
    this.#yieldIfSliceUsed();
    return this.#isYielding ? undefined : this.#take();
  }

  /** Pauses delivery until the end of this turn of the event loop, if the time slice is used up. */
  #yieldIfSliceUsed(): void {
    const { atTickEnd, clock } = this.#runtime;
    if (this.#isYielding || atTickEnd === undefined || clock.now() - this.#lastWokenAt < TIME_SLICE_MS) return;
    this.#isYielding = true;
    atTickEnd(this.#resume);
  }

  /**
   * Wakes the consumer at the very end of this turn of the event loop, after storage has started its next write. A
   * follower uses this, so that it applies committed entries while its disk is busy with the new ones.
   */
  wakeAtTurnEnd(): void {
    const { atTickEnd } = this.#runtime;
    if (atTickEnd === undefined) return this.wake();

    // The order at the end of a turn is: all `atTickEnd` callbacks, then the microtask in which storage starts its
    // write, then the microtask that is queued here. Resuming in the callback itself would be too early.
    if (!this.#isYielding) atTickEnd(() => void MICROTASK.then(this.#resume));
    this.#isYielding = true;
  }

  readonly #resume = (): void => {
    this.#isYielding = false;
    this.wake();
  };

  /** Closes the channel when the consumer leaves its `for await` loop. */
  return(): Promise<Result> {
    this.close();
    return Promise.resolve({ value: undefined, done: true });
  }

  /** Delivers the next message if the consumer is waiting. Call it when entries commit or a snapshot arrives. */
  wake(): void {
    if (this.#waiter === null || this.#isYielding) return;
    const message = this.#take();
    if (message === undefined) return;
    this.#lastWokenAt = this.#runtime.clock.now();
    this.#resolveWaiter({ value: message, done: false });
  }

  /** Queues a snapshot that replaces the service's state. Older undelivered commands are skipped. */
  restore(snapshot: Snapshot): void {
    assert(snapshot.index > this.#takenIndex, "a snapshot was installed that is behind the service");
    this.#queuedSnapshot?.data.release();
    this.#queuedSnapshot = snapshot;
    this.wake();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#batch = [];
    this.#batchPosition = 0;
    this.#queuedSnapshot = null;
    if (this.#waiter !== null) this.#resolveWaiter({ value: undefined, done: true });
  }

  #resolveWaiter(result: Result): void {
    const waiter = this.#waiter;
    this.#waiter = null;
    waiter?.(result);
  }

  /** Returns the next message, if any, and marks everything delivered before it as applied. */
  #take(): ApplyMsg | undefined {
    if (this.#isClosed) return undefined;

    // If the previous message was a snapshot, the consumer has now restored it. Its bytes may leave memory, as soon as
    // storage has written them to disk.
    this.#deliveredSnapshot?.data.release();
    this.#deliveredSnapshot = null;

    if (this.#queuedSnapshot !== null) return this.#takeSnapshot(this.#queuedSnapshot);
    if (this.#batchPosition === this.#batch.length) this.#decodeBatch();
    const message = this.#batch[this.#batchPosition];
    if (message === undefined) {
      this.#setApplied(this.#takenIndex);
      return undefined;
    }

    this.#batchPosition++;
    this.#takenIndex = message.index;
    // Every earlier entry is finished: it was either delivered before, or skipped because it has no command.
    this.#setApplied(message.index - 1);
    return message;
  }

  #takeSnapshot(snapshot: Snapshot): ApplyMsg {
    this.#queuedSnapshot = null;
    this.#batch = [];
    this.#batchPosition = 0;
    this.#setApplied(this.#takenIndex);
    this.#takenIndex = snapshot.index;
    this.#deliveredSnapshot = snapshot;

    const { index, term, data } = snapshot;
    const message: ApplyMsg = {
      type: "snapshot",
      index,
      term,
      // Return a copy, so that the service cannot modify the bytes that are sent to followers.
      get snapshot() {
        return concatBytes(data.parts);
      },
    };
    // `data` gives the snapshot's bytes without a copy. It is not enumerable, so the snapshot message still deep-equals
    // the ApplyMsg that the MIT 6.5840 labs expect.
    return Object.defineProperty(message, "data", { value: data });
  }

  /** Decodes the next batch of commands, and skips the entries without a command that precede it. */
  #decodeBatch(): void {
    const { commitIndex, log } = this.#source;
    if (this.#batch.length > 0) this.#batch = [];
    this.#batchPosition = 0;
    // An installed snapshot may have replaced the next entries. That snapshot is delivered instead, once it is durable.
    if (this.#takenIndex < log.lastIncludedIndex) return;

    let bytes = 0;
    for (let index = this.#takenIndex + 1; index <= commitIndex && this.#batch.length < BATCH_COMMANDS; index++) {
      const entry = this.#findInReadAhead(index) ?? log.entryAt(index);
      if (isPaged(entry)) return this.#readFrom(index);

      const { type, term, data } = entry;
      const isCommand = type === EntryType.command;
      if (!isCommand && this.#batch.length === 0) {
        // No undelivered command precedes this entry, so the consumer can skip it right now.
        this.#takenIndex = index;
        continue;
      }

      if (isCommand) this.#batch.push({ type: "command", index, term, command: decode(data) });
      bytes += data.length;
      if (bytes >= BATCH_BYTES) break;
    }
  }

  /** Returns the entry at `index`, or undefined if the last read from disk did not include it. */
  #findInReadAhead(index: number): Entry | undefined {
    return this.#readAhead?.entries[index - this.#readAhead.firstIndex];
  }

  /** Reads committed entries from disk, and then wakes the consumer. */
  #readFrom(firstIndex: number): void {
    if (this.#isReading) return;
    this.#isReading = true;
    const { commitIndex, log } = this.#source;
    const paged = this.paged as PagedSource;

    const lastIndex = Math.min(commitIndex, firstIndex + READ_AHEAD_ENTRIES - 1);
    const wanted: Entry[] = [];
    for (let index = firstIndex, bytes = 0; index <= lastIndex && bytes < BATCH_BYTES; index++) {
      wanted.push(log.entryAt(index));
      bytes += lengthOf(log.entryAt(index));
    }

    const onRead = (entries: Entry[]): void => {
      this.#readAhead = { firstIndex, entries };
    };
    const onError = (error: Error): void => {
      // The failure is harmless if an installed snapshot has replaced the entries meanwhile.
      if (!this.#isClosed && firstIndex > log.lastIncludedIndex) paged.onFailed(error);
    };
    const onFinished = (): void => {
      this.#isReading = false;
      this.wake();
    };
    void paged.read({ firstIndex, entries: wanted }).then(onRead, onError).then(onFinished);
  }

  #setApplied(index: number): void {
    if (index <= this.appliedIndex) return;
    this.appliedIndex = index;
    this.onApplied();
  }
}

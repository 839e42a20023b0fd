import { assert, Queue } from "../../runtime/index.js";

/** A disk write in flight. Once it completes, the log is durable up to `lastIndex`. */
interface PendingWrite {
  readonly write: number;
  lastIndex: number;
}

/** Tracks which writes, and how much of the log, are durable. Writes are numbered and complete in order. */
export class DiskWrites {
  /** The number of the latest write that was requested. `ServerState` increments it for each write that it queues. */
  lastWrite = 0;
  /** The number of the latest write that has completed. */
  durableWrite = 0;
  /** The highest log index that is durable on this server. */
  durableIndex: number;
  readonly #pending = new Queue<PendingWrite>();

  constructor(durableIndex: number) {
    this.durableIndex = durableIndex;
  }

  /**
   * Records that the latest write stores entries `firstIndex` to `lastIndex`. An earlier write in flight may hold
   * replaced entries at those indexes, and its completion must not mark the new ones as durable (the ABA problem).
   */
  recordEntries(firstIndex: number, lastIndex: number): void {
    if (this.durableIndex >= firstIndex) this.durableIndex = firstIndex - 1;
    // Only the newest writes can overlap, so scan backwards and stop early. That keeps an append O(1) under a backlog.
    for (let i = this.#pending.length - 1; i >= 0; i--) {
      const pending = this.#pending.at(i) as PendingWrite;
      if (pending.lastIndex < firstIndex) break;
      pending.lastIndex = firstIndex - 1;
    }

    this.#pending.push({ write: this.lastWrite, lastIndex });
  }

  /** Records that all disk writes numbered up to `write` are durable. */
  markDurable(write: number): void {
    assert(write <= this.lastWrite, () => `write ${write} was never requested`);
    if (write <= this.durableWrite) return;
    this.durableWrite = write;

    const pending = this.#pending;
    for (let next = pending.at(0); next !== undefined && next.write <= write; next = pending.at(0)) {
      if (next.lastIndex > this.durableIndex) this.durableIndex = next.lastIndex;
      pending.shift();
    }
  }
}

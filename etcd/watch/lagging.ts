// Schedules the watches of one stream that are behind the store. In its turn, a watch reads one page of the history.
//
// A watch that is new, or has only just fallen behind, may have little or nothing to read. So its first turn is short,
// and goes ahead of the backlog, whose watches are served round-robin. The first turn of a watch that waits for a lock
// goes ahead of all others.

import type { Watch } from "./watch.js";

/** After first turns have sent this many bytes, the backlog sends as many, so that it cannot starve. */
const MAX_BYPASS_BYTES = 1 << 20;

export class LaggingWatches {
  /**
   * The three queues: lock waiters before their first turn, other watches before their first turn, and all the rest.
   */
  readonly #waiters = new Set<Watch>();
  readonly #fresh = new Set<Watch>();
  readonly #backlog = new Set<Watch>();
  /** Iterators are reused, because a new Set iterator must skip the slots of all deleted watches. */
  readonly #cursors = new Map<Set<Watch>, Iterator<Watch>>();
  /** The bytes by which first turns are ahead of the backlog. */
  #bypassedBytes = 0;

  get size(): number {
    return this.#waiters.size + this.#fresh.size + this.#backlog.size;
  }

  has(watch: Watch): boolean {
    return this.#backlog.has(watch) || this.#fresh.has(watch) || this.#waiters.has(watch);
  }

  isFirstTurn(watch: Watch): boolean {
    return !this.#backlog.has(watch);
  }

  add(watch: Watch): void {
    if (!this.has(watch)) (watch.awaitsLock ? this.#waiters : this.#fresh).add(watch);
  }

  delete(watch: Watch): void {
    if (!this.#backlog.delete(watch) && !this.#fresh.delete(watch)) this.#waiters.delete(watch);
  }

  /** Returns the watch whose turn it is. There must be one, and the turn must end with `requeue` or `delete`. */
  next(): Watch {
    const isBacklogDue = this.#backlog.size > 0 && this.#bypassedBytes >= MAX_BYPASS_BYTES;
    const others = isBacklogDue || this.#fresh.size === 0 ? this.#backlog : this.#fresh;
    const lane = this.#waiters.size > 0 ? this.#waiters : others;
    const cursor = this.#cursors.get(lane) ?? lane.values();
    this.#cursors.set(lane, cursor);
    return cursor.next().value as Watch;
  }

  /**
   * Drops the iterators between two runs of turns: in V8 an idle iterator keeps its Set's old hash tables in memory.
   */
  rewind(): void {
    this.#cursors.clear();
  }

  /** Ends a turn that has read this many bytes, and makes the watch the last of the backlog. */
  requeue(watch: Watch, bytes: number): void {
    const balance = this.#bypassedBytes + (this.isFirstTurn(watch) ? bytes : -bytes);
    const isContended = this.#backlog.size > 0 && this.#fresh.size > 0;
    this.#bypassedBytes = isContended ? balance : 0;
    this.delete(watch);
    this.#backlog.add(watch);
  }
}

// A model of what one simulated server has on its disk. The Raft and Paxos oracles use it to tell whether a vote or an
// entry was durable, and whether a restart recovered the right state.

import { fieldsOf, type Row, type StorageWrite, type StoredState } from "../../../storage/index.js";

/** Stored entries by index, from `base` on. Earlier ones exist only in a snapshot installed from another server. */
interface Content {
  /** The hard state. Its first field is the term, or the promised ballot in Paxos. */
  hardState: Row | null;
  base: number;
  entries: (Row | undefined)[];
}

/**
 * Tracks one server's durable state from the writes that its storage has acknowledged. Acknowledged writes must survive
 * a crash. Of the unacknowledged ones, any prefix may survive.
 */
export class DurableState implements Content {
  hardState: Row | null = null;
  base = 0;
  entries: (Row | undefined)[] = [];
  readonly pending: StorageWrite[] = [];

  get lastIndex(): number {
    return this.entries.length - 1;
  }

  /** The Raft term, or the promised ballot in Paxos. */
  get term(): number {
    return (this.hardState?.[0] as number | undefined) ?? 0;
  }

  /** The term of the entry at `index`, or the ballot of the vote; undefined where there is none, or it is unknown. */
  termAt(index: number): number | undefined {
    return this.entries[index]?.[0] as number | undefined;
  }

  /** Whether the entry is durable on this server, in the log or within a snapshot. */
  holds(index: number, term: number): boolean {
    return index < this.base || this.termAt(index) === term;
  }

  /** Records that the oldest pending write was acknowledged. Returns false if that write is not `write`. */
  acknowledge(write: StorageWrite): boolean {
    if (this.pending.shift() !== write) return false;
    apply(this, write, write.entries.length);
    return true;
  }

  /**
   * Adopts the state that a recovery found. Returns null if it is legal: all acknowledged writes, followed by a prefix
   * of the writes in flight. Otherwise returns a description of the problem.
   */
  recover(stored: StoredState): string | null {
    const content = { hardState: this.hardState, base: this.base, entries: this.entries };
    const pending = this.pending.splice(0);
    const problem = differenceOf(content, stored);
    for (let next = 0; differenceOf(content, stored) !== null; next++) {
      const write = pending[next];
      if (write === undefined) {
        this.hardState = stored.hardState;
        this.base = stored.snapshot?.index ?? 0;
        this.entries = [...Array<undefined>(this.base).fill(undefined), stored.snapshot?.metadata, ...stored.entries];
        return problem;
      }
      // A crash may leave only the first entries of a large write.
      let count = 0;
      while (count < write.entries.length) {
        const part = { ...content, entries: content.entries.slice() };
        apply(part, write, count);
        if (differenceOf(part, stored) === null) break;
        count++;
      }
      apply(content, write, count);
    }
    Object.assign(this, content);
    return null;
  }
}

function apply(content: Content, write: StorageWrite, count: number): void {
  const { hardState, snapshot, isInstalled, truncateFrom, firstIndex, entries } = write;
  content.hardState = hardState ?? content.hardState;
  // `isInstalled` means that the snapshot came from another server.
  if (snapshot !== null && isInstalled) {
    content.base = snapshot.index;
    // A snapshot's metadata begins with the term of its last entry, like a stored entry.
    content.entries[snapshot.index] = snapshot.metadata;
  }
  if (truncateFrom > 0) content.entries.length = truncateFrom;
  for (let i = 0; i < count; i++) {
    const row = entries[i];
    if (row !== undefined) content.entries[firstIndex + i] = fieldsOf(row);
  }
}

/** Entries are compared by their first number, the term or ballot, because it identifies the only possible writer. */
function differenceOf({ hardState, base, entries }: Content, stored: StoredState): string | null {
  const start = stored.snapshot?.index ?? 0;
  if (start < base || start >= Math.max(entries.length, 1)) return `a snapshot up to ${start} instead of ${base}`;
  if (String(hardState) !== String(stored.hardState)) {
    return `${String(stored.hardState)} instead of ${String(hardState)}`;
  }
  const end = Math.max(entries.length, start + 1 + stored.entries.length);
  for (let index = start + 1; index < end; index++) {
    const found = stored.entries[index - start - 1]?.[0];
    const expected = entries[index]?.[0];
    if (found !== expected) return `${String(found)} at index ${index} instead of ${String(expected)}`;
  }
  return null;
}

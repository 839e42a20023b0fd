import {
  entryOf,
  EntryType,
  HeadAt,
  isPaged,
  lengthOf,
  makeEntry,
  snapshotOf,
  type Entry,
} from "../../../consensus/index.js";
import type { PaxosEffect } from "../../../paxos/internal.js";
import type { RaftEffect } from "../../../raft/internal.js";
import { fieldsOf, type Row, type StorageWrite, type StoredState } from "../../../storage/index.js";
import type { LogChange, StoredLog } from "../../../sim/internal.js";
import { equalBytes } from "../hash.js";

// Converts stored states to logs for recorders and tests. An instance without a vote is shown as a no-op without an author.

const HOLE = makeEntry(0, EntryType.noop, new Uint8Array(0));

/** In Paxos the ballot of the vote stands in front of the entry. */
const entryIn = (row: Row | undefined): Entry => (row === undefined ? HOLE : entryOf(row.slice(-3)));

export function storedLog({ head, snapshot, rows }: StoredState): StoredLog {
  return {
    term: (head?.[HeadAt.term] as number | undefined) ?? 0,
    votedFor: (head?.[HeadAt.votedFor] as number | null | undefined) ?? null,
    snapshot: snapshot && snapshotOf(snapshot),
    entries: rows.map(entryIn),
  };
}

/** Returns the log changes of a step. Each change holds the log from its first index on. */
export function logChanges(
  effects: readonly (RaftEffect | PaxosEffect)[],
  lastIndex: number,
  entryAt: (index: number) => Entry | undefined,
): LogChange[] {
  const changes: LogChange[] = [];
  for (const effect of effects) {
    if (effect.type !== "persist" || (effect.snapshot === null && effect.firstIndex === 0)) continue;
    const { snapshot, isForeign, firstIndex: first } = effect;
    const firstIndex = snapshot !== null && isForeign ? snapshot.index + 1 : first;
    const entries: Entry[] = [];
    for (let i = firstIndex; i > 0 && i <= lastIndex; i++) entries.push(entryAt(i) ?? HOLE);
    changes.push({ snapshot: snapshot && snapshotOf(snapshot), discardLog: isForeign, firstIndex, entries });
  }
  return changes;
}

/** Whether two entries have the same data. Of a paged entry only the size is known; its bytes are checked when they are stored or applied. */
export function haveSameData(a: Entry, b: Entry): boolean {
  return isPaged(a) || isPaged(b) ? lengthOf(a) === lengthOf(b) : equalBytes(a.data, b.data);
}

/** Remembers the entries that servers write, so that a recorder can show those that a server has paged out. */
export class WrittenEntries {
  readonly #entries = new Map<string, Entry>();

  note({ firstIndex, rows }: StorageWrite): void {
    for (const [i, row] of rows.entries()) {
      const entry = entryIn(row && fieldsOf(row));
      this.#entries.set(`${firstIndex + i} ${entry.term}`, entry);
    }
  }

  withData(index: number, entry: Entry): Entry {
    return isPaged(entry) ? (this.#entries.get(`${index} ${entry.term}`) ?? HOLE) : entry;
  }
}

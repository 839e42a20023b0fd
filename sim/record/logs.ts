// Converts the stored state and the writes of a Raft or Paxos server to one form of log, for recorders and tests. A
// Paxos instance without a vote (a hole) is shown as a no-op of term 0.

import { entryOf, EntryType, HardStateAt, makeEntry, snapshotOf } from "../../consensus/index.js";
import type { Entry, Message, ReplicaEffect, RequestMessage } from "../../consensus/index.js";
import type { Row, StoredState } from "../../storage/index.js";
import type { LogChange, StoredLog } from "./recorder.js";

export const HOLE = makeEntry(0, EntryType.noop, new Uint8Array(0));

/**
 * Returns the entry in a stored row, which is its last three fields. In Paxos, the ballot of the vote comes before
 * them.
 */
export const entryIn = (row: Row | undefined): Entry => (row === undefined ? HOLE : entryOf(row.slice(-3)));

export function storedLog({ hardState, snapshot, entries: rows }: StoredState): StoredLog {
  return {
    term: (hardState?.[HardStateAt.term] as number | undefined) ?? 0,
    votedFor: (hardState?.[HardStateAt.votedFor] as number | null | undefined) ?? null,
    snapshot: snapshot && snapshotOf(snapshot),
    entries: rows.map(entryIn),
  };
}

/** Returns the log changes of a step. Each change holds the log from its first index on. */
export function logChanges(
  effects: readonly ReplicaEffect<RequestMessage, Message>[],
  lastIndex: number,
  entryAt: (index: number) => Entry | undefined,
): LogChange[] {
  const changes: LogChange[] = [];
  for (const effect of effects) {
    if (effect.type !== "persist" || (effect.snapshot === null && effect.firstIndex === 0)) continue;
    // A foreign snapshot comes from another server, and replaces the whole log.
    const { snapshot, isInstalled, firstIndex: first } = effect;
    const firstIndex = snapshot !== null && isInstalled ? snapshot.index + 1 : first;
    const entries: Entry[] = [];
    for (let i = firstIndex; i > 0 && i <= lastIndex; i++) entries.push(entryAt(i) ?? HOLE);
    changes.push({ snapshot: snapshot && snapshotOf(snapshot), discardLog: isInstalled, firstIndex, entries });
  }
  return changes;
}

// What `Sessions` (sessions.ts) needs in order to read the logs and snapshots that release 0.1 wrote.
//
// That release had no version entries. So a log is in its format until the first version entry, and its state machine
// version is 0 until then. The old entries must have the same effect as they had in that release, or a replica that
// replays them would diverge from one that applied them before its upgrade.

import { EntryKind, type Entry } from "../entries.js";
import type { SnapshotChunks } from "../snapshot-chunks.js";
import { FIRST_CLUSTER_VERSION } from "../versions.js";
import type { OpenedSnapshot, SessionRow } from "./session-chunks.js";
import type { EvictionPolicy, SessionTable } from "./session-table.js";

/** The state machine version of a log that has no version entry yet. */
export const UNVERSIONED = 0;

/** Converts the entries and snapshots of release 0.1, whose format depends on the kind of service. */
export interface OldFormat<C> {
  entry(entry: unknown): Entry<C>;
  snapshot(snapshot: Uint8Array): { readonly sessions: readonly SessionRow[]; readonly parts: readonly Uint8Array[] };
}

/** The 0.1 format of user-defined state machines: commands without sessions, and the machine's own snapshot bytes. */
export const PLAIN_FORMAT: OldFormat<never> = {
  entry: (command) => [EntryKind.plain, command as never],
  snapshot: (chunk) => ({ sessions: [], parts: [chunk] }),
};

/** Returns an entry of the log in the current format. `machineVersion` is the state machine version before it. */
export function inCurrentFormat<C>(stored: Entry<C>, machineVersion: number, format: OldFormat<C>): Entry<C> {
  const isOld = machineVersion === UNVERSIONED && !isVersionEntry(stored);
  return isOld ? format.entry(stored) : stored;
}

function isVersionEntry(entry: unknown): boolean {
  return Array.isArray(entry) && entry[0] === EntryKind.rules;
}

/**
 * Opens a snapshot of release 0.1, which is the single chunk `bytes`. It records no versions, time or limits. Returns
 * undefined if the converter does. The caller must then read `bytes` as a header in the current format.
 */
export function openOldSnapshot<C>(
  bytes: Uint8Array,
  chunks: SnapshotChunks,
  format: OldFormat<C>,
): OpenedSnapshot | undefined {
  // The converter may be a user's JavaScript. Despite the type, it can return null or undefined, or leave out a field.
  const converted = format.snapshot(bytes);
  if (converted === undefined) return undefined;

  return {
    versions: { cluster: FIRST_CLUSTER_VERSION, rules: UNVERSIONED },
    timeMs: 0,
    // A stored limit of 0 means no limit.
    limits: [0, 0, 0],
    readSessions: () => [...(converted?.sessions ?? [])],
    machineChunks: converted?.parts ?? chunks,
  };
}

/**
 * Release 0.1 evicted whole sessions in LRU order, whether they were idle or not. It did so both when there were too
 * many sessions, and when their cached results were too large.
 */
export class OldEvictionPolicy implements EvictionPolicy {
  readonly #table: SessionTable;

  constructor(table: SessionTable) {
    this.#table = table;
  }

  open(id: number, token: string, maxSessions: number, timeMs: number): boolean {
    this.#table.add(id, token, timeMs);
    this.#evictSessions(maxSessions);
    return true;
  }

  freeResults(): void {
    this.#evictSessions(/* maxSessions */ Infinity);
  }

  #evictSessions(maxSessions: number): void {
    const table = this.#table;
    // Keep the newest session, which has just been opened or used.
    while (table.size > 1) {
      if (table.size <= maxSessions && table.resultsFit) break;
      table.dropOldest();
    }
  }
}

// Reads the logs and snapshots that release 0.1 wrote. In a cluster that began later, nothing here has an effect.
//
// Release 0.1 had no version entries. So a log is in its format until the first version entry, and its machine version
// is `UNVERSIONED` until then. The old entries must have the same effect as they had in that release, or a server that
// replays them would diverge from one that applied them before its upgrade. Three things differ: the entries, the
// snapshots, and the eviction of sessions.

import { EntryKind, type Entry } from "../entries.js";
import type { SnapshotChunks } from "../snapshot-chunks.js";
import { FIRST_CLUSTER_VERSION } from "../versions.js";
import { Session } from "../server/sessions/dedup.js";
import type { OpenedSnapshot, SessionRow } from "../server/sessions/session-chunks.js";
import { SessionTable, type TableLimits } from "../server/sessions/session-table.js";
import { UNVERSIONED, type VersionsInForce } from "../server/sessions/versions-in-force.js";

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

/** Returns an entry of the log in the current format. `rules` is the state machine's version before it. */
export function inCurrentFormat<C>(stored: Entry<C>, rules: number, format: OldFormat<C>): Entry<C> {
  const isOld = rules === UNVERSIONED && !isVersionEntry(stored);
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
 * A `SessionTable` that evicts as release 0.1 did, until the log's first version entry. That release met both limits by
 * closing whole sessions in LRU order, whether they were idle or not.
 */
export class CompatibleSessionTable extends SessionTable {
  readonly #versions: VersionsInForce;

  constructor(limits: TableLimits, versions: VersionsInForce) {
    super(limits);
    this.#versions = versions;
  }

  override open(id: number, token: string, maxSessions: number, timeMs: number): boolean {
    if (this.#versions.rules !== UNVERSIONED) return super.open(id, token, maxSessions, timeMs);

    this.add(new Session(id, token, /* lastSeq */ 0, /* results */ []), timeMs);
    this.#closeOldestSessions(maxSessions);
    return true;
  }

  protected override freeResults(): void {
    if (this.#versions.rules !== UNVERSIONED) return super.freeResults();

    this.#closeOldestSessions(/* maxSessions */ Infinity);
  }

  #closeOldestSessions(maxSessions: number): void {
    // Keep the newest session, which has just been opened or used.
    while (this.size > 1) {
      if (this.size <= maxSessions && this.resultsFit) break;
      this.closeOldest();
    }
  }
}

import type { Entry } from "../../../raft/core/index.js";
import { SnapshotBlob } from "../../../runtime/index.js";
import { NO_CHANGE, type Persister, type StorageWrite } from "../../../storage/index.js";
import { entryOf } from "./core-messages.js";

/** What a service had put into a snapshot. */
export interface TakenSnapshot {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

/** What a server finds on its disk at its first start. */
export interface Disk {
  /** The terms of its log, as `terms("1x3 4")` makes them. */
  readonly log?: readonly number[];
  /** Default: the term of the last entry. */
  readonly term?: number;
  readonly votedFor?: number;
  readonly snapshot?: TakenSnapshot;
}

/** Servers that are given the same long log share its entries. */
const prepared = new WeakMap<readonly number[], readonly Entry[]>();

/** Writes `content` to an empty disk, and returns the write. */
export function formatDisk(disk: Persister, content: Disk): StorageWrite {
  const { log = [], term, votedFor = null, snapshot = null } = content;
  const firstIndex = (snapshot?.index ?? 0) + 1;
  const entries = prepared.get(log) ?? log.map((entryTerm, i) => entryOf(firstIndex + i, entryTerm));
  prepared.set(log, entries);
  const hardState = [term ?? entries.at(-1)?.term ?? snapshot?.term ?? 0, votedFor];
  // The snapshot has no member list, as in version 0.1, so the cluster's members apply.
  const stored = snapshot && {
    index: snapshot.index,
    metadata: [snapshot.term],
    data: new SnapshotBlob([snapshot.data]),
  };
  const write = { ...NO_CHANGE, hardState, snapshot: stored, isInstalled: true, firstIndex, entries };
  disk.write(write, () => {});
  return write;
}

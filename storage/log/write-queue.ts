// Functions on the queue of writes that wait for the disk (storage.ts). They choose the next group commit, and
// rearrange the queue around a snapshot if the disk is full or slow.
//
// An installation is a write with a snapshot that covers entries which the log on disk does not hold, as after Raft's
// InstallSnapshot. It is marked `isInstalled`, and completes only once the snapshot itself is durable.

import { chunkOf, joinIncoming, type IncomingChunk } from "../paging.js";
import { NO_CHANGE, type StorageWrite } from "../types.js";

export interface PendingWrite {
  readonly write: StorageWrite;
  /** Earlier writes that take effect together with this one's snapshot; see `foldIntoSnapshot`. */
  readonly folded?: readonly StorageWrite[];
  readonly done: (error: Error | null) => void;
  /** The time at which the write was queued. */
  readonly since: number;
  readonly bytes: number;
}

export const hasSnapshot = (writes: readonly PendingWrite[]): boolean =>
  writes.some(({ write }) => write.snapshot !== null);

const isInstallation = ({ write }: PendingWrite): boolean => write.isInstalled && write.snapshot !== null;

/** Whether there are at least two installations, which is so if the first is not also the last. */
export const hasTwoInstallations = (writes: readonly PendingWrite[]): boolean =>
  writes.findIndex(isInstallation) !== writes.findLastIndex(isInstallation);

/** Returns the bytes that these writes put on the disk, including their snapshots. */
export const bytesToWrite = (writes: readonly PendingWrite[]): number =>
  writes.reduce((sum, { bytes, write }) => sum + bytes + (write.snapshot?.data.length ?? 0), 0);

/** Returns the chunks of incoming snapshots in these writes, in order. Adjacent chunks are joined to save syncs. */
export function chunksIn(writes: readonly PendingWrite[]): IncomingChunk[] {
  const chunks: IncomingChunk[] = [];
  for (const { write, folded } of writes) {
    if (folded !== undefined) chunks.push(...folded.flatMap((each) => chunkOf(each) ?? []));
    const chunk = chunkOf(write);
    if (chunk !== undefined) chunks.push(chunk);
  }
  return chunks.length > 1 ? joinIncoming(chunks) : chunks;
}

/**
 * Returns how many writes form the next group commit: about `groupBytes` of them. A snapshot installation forms its own
 * group.
 */
export function groupLength(queue: readonly PendingWrite[], groupBytes: number): number {
  let count = 0;
  for (let bytes = 0; count < queue.length && bytes < groupBytes; count++) {
    const next = queue[count] as PendingWrite;
    if (isInstallation(next) && count > 0) break;
    // An installation counts as infinitely large, so that no write joins the group after it.
    bytes = isInstallation(next) ? Infinity : bytes + next.bytes;
  }
  return count;
}

/**
 * Moves the last snapshot, if it is this server's own (not `isInstalled`), ahead of the entries that it does not cover.
 * On a full disk, those entries may fit only once the snapshot is saved. The writes keep their order, so a crash still
 * leaves a prefix of them.
 *
 * For example, entries 5 to 9 wait, and then a snapshot up to 6. The result is 5 and 6, the snapshot, and 7 to 9.
 */
export function advanceSnapshot(queue: PendingWrite[]): PendingWrite[] {
  const at = queue.findLastIndex(({ write }) => write.snapshot !== null);
  const last = queue[at];
  if (last === undefined || last.write.snapshot === null || last.write.isInstalled) return queue;
  const { snapshot } = last.write;

  // Take the snapshot off its write, and find the last write that must stay before it: one that has another snapshot,
  // or that changes an entry which this snapshot covers. If there is none, use the first write.
  const isCovered = (index: number): boolean => index > 0 && index <= snapshot.index;
  const mustPrecede = ({ write }: PendingWrite): boolean =>
    write.snapshot !== null ||
    isCovered(write.truncateFrom) ||
    (write.entries.length > 0 && isCovered(write.firstIndex));
  const withoutSnapshot = queue.with(at, { ...last, write: { ...last.write, snapshot: null } });
  const lastToPrecede = withoutSnapshot.slice(0, at + 1).findLastIndex(mustPrecede);
  const splitAt = lastToPrecede === -1 ? 0 : lastToPrecede;
  const toSplit = withoutSnapshot[splitAt] as PendingWrite;

  // Split that write in two: the covered entries with the snapshot, and then the remaining entries. If the write has a
  // snapshot of its own, that one is older, and is superseded.
  const { firstIndex, entries } = toSplit.write;
  const coveredCount = Math.max(0, snapshot.index + 1 - firstIndex);
  const coveredPart = { ...toSplit.write, entries: entries.slice(0, coveredCount), snapshot, isInstalled: false };
  const remainingPart = { ...NO_CHANGE, firstIndex: firstIndex + coveredCount, entries: entries.slice(coveredCount) };

  // Only the second half calls the caller's `done`, and only the first half keeps the `folded` writes. Both keep the
  // whole write's `bytes`, which is only used to size groups and for statistics.
  const firstHalf = { ...toSplit, write: coveredPart, done: (): void => {} };
  const secondHalf = { ...toSplit, write: remainingPart, folded: [] };
  return withoutSnapshot.toSpliced(splitAt, 1, firstHalf, secondHalf);
}

/**
 * Turns the writes up to the last snapshot into one installation, without the entries and snapshots that it covers.
 *
 * This helps on a full disk. A follower applies entries before it has stored them, so its own snapshot can cover
 * entries that still wait in the queue. That snapshot would free space, but would wait behind entries for which there
 * is none. It also helps on a slow disk, where snapshots from other servers can arrive faster than they could be saved
 * one by one.
 */
export function foldIntoSnapshot(queue: PendingWrite[]): PendingWrite[] {
  const at = queue.findLastIndex(({ write }) => write.snapshot !== null);
  const last = queue[at];
  if (last === undefined || last.write.snapshot === null) return queue;
  // An installation at the front of the queue has no earlier writes to take in.
  if (last.write.isInstalled && at === 0) return queue;
  const { snapshot } = last.write;

  const withoutCovered = (write: StorageWrite): StorageWrite => ({
    ...write,
    snapshot: null,
    entries: write.entries.map((row, i) => (write.firstIndex + i > snapshot.index ? row : undefined)),
  });
  const all = queue.slice(0, at + 1);
  const writes = all.flatMap(({ folded = [], write }) => [...folded, write]).map(withoutCovered);

  // The covered entries will never reach the log. So even this server's own snapshot must be installed like one from
  // another server, and is marked `isInstalled`.
  const installation: PendingWrite = {
    write: { ...(writes.at(-1) as StorageWrite), snapshot, isInstalled: true },
    folded: writes.slice(0, -1),
    done: (error) => {
      for (const { done } of all) done(error);
    },
    since: (all[0] as PendingWrite).since,
    bytes: all.reduce((sum, { bytes }) => sum + bytes, 0),
  };
  return [installation, ...queue.slice(at + 1)];
}

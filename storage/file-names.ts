// The names of the files in a log's directory: WAL segments, snapshots, and what a crash or a takeover leaves.

const numbered = (number: number): string => String(number).padStart(16, "0");
export const TEMPORARY = ".tmp";

export const segmentName = (sequence: number): string => `wal-${numbered(sequence)}.log`;
export const snapshotName = (index: number): string => `snapshot-${numbered(index)}.data`;
/** Returns a snapshot's file name in format version 1. */
export const oldSnapshotName = (index: number): string => `snapshot-${numbered(index)}.snap`;

/** The files of a data directory, as ascending numbers. Files with other names are ignored. */
export interface Names {
  readonly segments: readonly number[];
  readonly snapshots: readonly number[];
  readonly oldSnapshots: readonly number[];
  /** Files whose writing was interrupted. */
  readonly temporary: readonly string[];
  /** Marks that the lock was taken from an owner that did not answer, and whose last write may still arrive. */
  readonly takeovers: readonly string[];
}

/** A takeover's mark has the name of the removed lock, with this suffix. */
export const TAKEOVER = ".taken";

export function parseNames(names: readonly string[]): Names {
  const numbers = (pattern: RegExp): number[] =>
    names
      .filter((name) => pattern.test(name))
      .map((name) => Number(/\d+/.exec(name)?.[0]))
      .toSorted((a, b) => a - b);
  return {
    segments: numbers(/^wal-\d{16}\.log$/),
    snapshots: numbers(/^snapshot-\d{16}\.data$/),
    oldSnapshots: numbers(/^snapshot-\d{16}\.snap$/),
    temporary: names.filter((name) => /^(wal-\d{16}\.log|snapshot-\d{16}\.(data|snap))(-\d+)?\.tmp$/.test(name)),
    takeovers: names.filter((name) => name.startsWith("lock-") && name.endsWith(TAKEOVER)),
  };
}

// The read-only half of recovery: checks the snapshots and segments of a directory, and replays the log. Damage is
// returned as a `problem` and not thrown, so that the same survey serves a start, an inspection and a salvage.
//
// A break in the log is harmless if the snapshot covers everything before it. For example, a directory that was copied
// in two passes has segments 3, 7 and 8, and a snapshot up to index 900. If segment 7 begins after index 850, the
// replay starts there, and segment 3 is a leftover. If it begins after index 950, segment 4 is reported as missing.
//
// The start renames such leftovers to `damaged-leftover-*`, and never deletes them.

import { KvraftError } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { CorruptLogError, isUnreadable } from "../errors.js";
import type { Directory } from "../files.js";
import { parseNames, segmentName, snapshotName, type Names } from "../format.js";
import type { Checksum, PagingOptions, StoredSnapshot, StoredState } from "../types.js";
import { LogReader } from "../log/log-reader.js";
import { PagedReplay } from "../log/paged-replay.js";
import { decodeBase, type LogEnd } from "../log/records.js";
import { Replay, scanSegment, type ScannedSegment } from "../log/replay.js";
import type { DataFile } from "../snapshots/snapshot-file.js";
import { openSnapshot, type FoundSnapshot } from "../snapshots/snapshots.js";
import type { Segment } from "../log/wal.js";

/** A scanned file, with either its content or the error that makes it unusable. */
export interface Found<T> {
  readonly name: string;
  readonly number: number;
  readonly bytes: Buffer;
  readonly content: T | null;
  readonly problem: KvraftError | null;
}

/** The result of replaying the log. */
export interface FoundLog extends LogEnd {
  readonly state: StoredState;
  readonly segments: Segment[];
  /**
   * The fate of the snapshot that the last WAL record was waiting for: "arrived" if it reached the disk, or else "never
   * came". It is null unless that record began a snapshot installation. See `Replay.finish`.
   */
  readonly awaited: ReturnType<Replay["finish"]>;
  /** Reads the entries back. It exists only with paging. */
  readonly reader: LogReader | undefined;
}

export interface Survey {
  readonly names: Names;
  readonly snapshots: readonly Omit<Found<StoredSnapshot>, "bytes">[];
  /** The newest snapshot, open for reading, or null if there is none or it is unusable. */
  readonly newest: FoundSnapshot | null;
  /** The segments in format version 1. If newer segments exist too, these are leftovers of the conversion. */
  readonly oldSegments: readonly Found<ScannedSegment>[];
  readonly segments: readonly Found<ScannedSegment>[];
  /**
   * The numbers of the segments that lie before a break in the log, and whose entries the snapshot covers. They are in
   * neither list above.
   */
  readonly leftovers: readonly number[];
  /** The replayed log, or null if it is absent, unusable, or only exists in format version 1. */
  readonly log: FoundLog | null;
  /** The first reason why the directory cannot be used. */
  readonly problem: KvraftError | null;
  /** Closes the files that are open. */
  close(): Promise<void>;
}

/**
 * Reads and checks everything in a data directory, and changes nothing. With `paging` it streams: of the segments in
 * the current format, only the last two keep their `bytes` and frames. `onSegment` sees each segment whole.
 */
export async function survey(
  directory: Directory,
  check: Checksum,
  paging?: PagingOptions,
  onSegment?: (segment: Found<ScannedSegment>) => void,
): Promise<Survey> {
  const names = parseNames(await directory.disk.list(directory.path));

  // Verify each snapshot, oldest first.
  const snapshots: Omit<Found<StoredSnapshot>, "bytes">[] = [];
  const files: DataFile[] = [];
  let newest: FoundSnapshot | null = null;
  for (const index of names.snapshots) {
    const identity = { name: snapshotName(index), number: index };
    // If this snapshot is unusable, an older one is no substitute: the log may have been compacted beyond it.
    newest = null;
    try {
      newest = await openSnapshot(directory, index, paging?.streamsSnapshot ? paging.memoryBytes : Infinity);
      files.push(newest.file);
      snapshots.push({ ...identity, content: newest.snapshot, problem: null });
    } catch (error) {
      // On Windows, another program can have a file open exclusively. Skip such a snapshot, unless it is the newest.
      if (retrying.isInUse(error) && index !== names.snapshots.at(-1)) continue;
      snapshots.push({ ...identity, content: null, problem: asProblem(error, directory.pathOf(identity.name)) });
    }
  }

  // Scan the segments, oldest first, and replay each on top of the newest snapshot.
  const oldSegments: Found<ScannedSegment>[] = [];
  const segments: Found<ScannedSegment>[] = [];
  const beginReplay = (): SegmentReplay => new SegmentReplay(directory, check, newest?.snapshot ?? null, paging);
  let replay = beginReplay();
  const leftovers: number[] = [];
  const snapshotIndex = newest?.snapshot.index;
  for (const sequence of names.segments) {
    // A segment should have the number after its predecessor's. The first has no predecessor, so its own number is
    // right.
    const expected = ((segments.at(-1) ?? oldSegments.at(-1))?.number ?? sequence - 1) + 1;
    const parse = (file: string, bytes: Buffer): ScannedSegment => {
      const scanned = scanSegment(file, bytes, sequence, check, paging?.checkHeap);
      if (sequence === expected || canBeginLog(scanned, snapshotIndex)) return scanned;
      throw new CorruptLogError(directory.pathOf(segmentName(expected)), 0, "the file is missing");
    };
    const segment = await examine(directory, segmentName(sequence), sequence, parse);
    onSegment?.(segment);

    // version-1.ts replays the segments of format 1. All earlier segments count as old too, including unreadable ones,
    // whose format is unknown. The replay of the current format begins after them.
    if (segment.content?.version === 1) {
      oldSegments.push(...segments.splice(0), segment);
      replay = beginReplay();
      continue;
    }

    // Try to continue the log with this segment. That reveals a break: a gap in the numbers, or a failed replay. If the
    // segment can begin the log by itself, all earlier segments become leftovers, and a new replay starts with it.
    replay.add(segment);
    const followsBreak = sequence !== expected || replay.hasFailed;
    if (followsBreak && replay.mayRestart && segment.content !== null && canBeginLog(segment.content, snapshotIndex)) {
      for (const { number } of [...oldSegments.splice(0), ...segments.splice(0)]) leftovers.push(number);
      replay = beginReplay();
      replay.add(segment);
    }

    // With paging, bound the memory: only this segment and the one before it keep their bytes.
    const older = segments.at(-2);
    if (paging !== undefined && older !== undefined) segments[segments.length - 2] = withoutBytes(older);
    segments.push(segment);
  }

  const close = async (): Promise<void> => {
    for (const file of files) await file.close();
  };
  const found = { names, snapshots, newest, oldSegments, segments, leftovers, close };
  const hasNoSnapshots = names.snapshots.length + names.oldSnapshots.length === 0;
  try {
    const snapshot = snapshots.at(-1);
    if (snapshot?.problem) throw snapshot.problem;
    // A new directory has no log yet, and neither has one of format 1. A snapshot without any segment is damage, which
    // `finish` reports.
    const hasNoLog = segments.length === 0 && (hasNoSnapshots || oldSegments.length > 0);
    return { ...found, log: hasNoLog ? null : await replay.finish(), problem: null };
  } catch (error) {
    return { ...found, log: null, problem: asProblem(error, directory.path) };
  }
}

/**
 * Whether a segment needs none before it: the snapshot covers their entries, and its first record repeats the term and
 * the vote. Compaction removes segments by the same rule, but a directory that was copied in two passes may still have
 * the removed segments.
 */
function canBeginLog({ version, frames: [base] }: ScannedSegment, snapshotIndex: number | undefined): boolean {
  if (version === 1 || base === undefined || snapshotIndex === undefined) return false;
  try {
    const { head, lastIndex } = decodeBase(base.payload);
    return head !== null && lastIndex <= snapshotIndex;
  } catch {
    // The replay reports a record that cannot be parsed.
    return false;
  }
}

/**
 * Replays the segments as they are read. The first error is kept for `finish`, so that the survey still checks the
 * other files.
 */
class SegmentReplay {
  readonly #directory: Directory;
  readonly #snapshot: StoredSnapshot | null;
  readonly #paged: PagedReplay | undefined;
  readonly #log: Replay;
  readonly #segments: Segment[] = [];
  #error: unknown = null;

  constructor(directory: Directory, check: Checksum, snapshot: StoredSnapshot | null, paging?: PagingOptions) {
    const index = snapshot?.index ?? 0;
    this.#directory = directory;
    this.#snapshot = snapshot;
    this.#paged = paging && new PagedReplay(paging, new LogReader(directory, check, index));
    this.#log = new Replay(index, this.#paged);
  }

  get hasFailed(): boolean {
    return this.#error !== null;
  }

  /** Only damage can be skipped. Any other error, such as a format that is too new, is final. */
  get mayRestart(): boolean {
    return this.#error === null || this.#error instanceof CorruptLogError;
  }

  add({ number, content, problem }: Found<ScannedSegment>): void {
    this.#error ??= problem;
    if (this.#error !== null || content === null) return;
    try {
      // `Replay.add` replays the segment's records, and returns the highest index before the segment.
      this.#segments.push({ sequence: number, salt: content.salt, bytes: content.end, start: this.#log.add(content) });
    } catch (error) {
      this.#error = error;
    }
  }

  async finish(): Promise<FoundLog> {
    if (this.#error !== null) throw this.#error;
    if (this.#segments.length === 0) {
      throw new CorruptLogError(this.#directory.path, 0, "there is a snapshot, but no log segment");
    }
    const awaited = this.#log.finish();
    const { head, lastIndex, rows } = this.#log.contents;
    const replayed = { head, snapshot: this.#snapshot, rows };
    const state = (await this.#paged?.finish(replayed)) ?? replayed;
    return { head, lastIndex, segments: this.#segments, awaited, state, reader: this.#paged?.reader };
  }
}

function withoutBytes(segment: Found<ScannedSegment>): Found<ScannedSegment> {
  return { ...segment, bytes: Buffer.alloc(0), content: segment.content && { ...segment.content, frames: [] } };
}

async function examine<T>(
  directory: Directory,
  name: string,
  number: number,
  parse: (file: string, bytes: Buffer) => T,
): Promise<Found<T>> {
  let bytes: Buffer = Buffer.alloc(0);
  try {
    const { buffer, byteOffset, length } = await directory.read(name);
    bytes = Buffer.from(buffer, byteOffset, length);
    return { name, number, bytes, content: parse(directory.pathOf(name), bytes), problem: null };
  } catch (error) {
    return { name, number, bytes, content: null, problem: asProblem(error, directory.pathOf(name)) };
  }
}

function asProblem(error: unknown, path: string): KvraftError {
  if (error instanceof KvraftError) return error;
  const { code } = error as NodeJS.ErrnoException;
  if (isUnreadable(error)) return new CorruptLogError(path, 0, `it cannot be read (${code})`, { cause: error });
  throw error;
}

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
import { parseNames, segmentName, snapshotName, type Names } from "../file-names.js";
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
  readonly lastInstallation: ReturnType<Replay["finish"]>;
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
  const sorter = new SegmentSorter(directory, check, newest?.snapshot ?? null, paging);
  for (const sequence of names.segments) {
    const scan = (file: string, bytes: Buffer): ScannedSegment => sorter.scan(file, bytes, sequence);
    const segment = await examine(directory, segmentName(sequence), sequence, scan);
    onSegment?.(segment);
    sorter.add(segment);
  }
  const { oldSegments, segments, leftovers, replay } = sorter;

  const close = async (): Promise<void> => {
    for (const file of files) await file.close();
  };
  const found = { names, snapshots, newest, oldSegments, segments, leftovers, close };
  const snapshotProblem = snapshots.at(-1)?.problem;
  if (snapshotProblem) return { ...found, log: null, problem: snapshotProblem };

  // A new directory has no log yet, and neither has one of format 1. A snapshot without any segment is damage, which
  // `finish` reports.
  const hasNoSnapshots = names.snapshots.length + names.oldSnapshots.length === 0;
  const hasNoLog = segments.length === 0 && (hasNoSnapshots || oldSegments.length > 0);
  try {
    return { ...found, log: hasNoLog ? null : await replay.finish(), problem: null };
  } catch (error) {
    return { ...found, log: null, problem: asProblem(error, directory.path) };
  }
}

/** Sorts the segments, which it gets oldest first, into the three lists of a `Survey`, and replays the log's own. */
class SegmentSorter {
  oldSegments: Found<ScannedSegment>[] = [];
  segments: Found<ScannedSegment>[] = [];
  readonly leftovers: number[] = [];
  /** The replay of `segments`. */
  replay: SegmentReplay;
  readonly #directory: Directory;
  readonly #check: Checksum;
  readonly #snapshot: StoredSnapshot | null;
  readonly #paging: PagingOptions | undefined;
  /** The number that the next segment should have, or null before the first, which may have any. */
  #expected: number | null = null;

  constructor(directory: Directory, check: Checksum, snapshot: StoredSnapshot | null, paging?: PagingOptions) {
    this.#directory = directory;
    this.#check = check;
    this.#snapshot = snapshot;
    this.#paging = paging;
    this.replay = this.#newReplay();
  }

  /** Scans the next segment. @throws CorruptLogError, also if it needs a missing predecessor; FormatTooNewError */
  scan(file: string, bytes: Buffer, sequence: number): ScannedSegment {
    const scanned = scanSegment(file, bytes, sequence, this.#check, this.#paging?.checkHeap);
    if (this.#followsGap(sequence) && !canBeginLog(scanned, this.#snapshot?.index)) {
      throw new CorruptLogError(
        this.#directory.pathOf(segmentName(this.#expected as number)),
        0,
        "the file is missing",
      );
    }
    return scanned;
  }

  add(segment: Found<ScannedSegment>): void {
    if (segment.content?.version === 1) {
      this.#addOld(segment);
    } else {
      this.#addCurrent(segment);
    }
    this.#expected = segment.number + 1;
  }

  /**
   * Adds a segment of format 1, which ../old/format-1.ts will replay. All earlier segments count as old too, including
   * unreadable ones, whose format is unknown. The replay of the current format begins after them.
   */
  #addOld(segment: Found<ScannedSegment>): void {
    this.oldSegments.push(...this.segments, segment);
    this.segments = [];
    this.replay = this.#newReplay();
  }

  #addCurrent(segment: Found<ScannedSegment>): void {
    // First try to continue the log with this segment, because a failed replay is a break too.
    this.replay.add(segment);
    if (this.#beginsLogAfterBreak(segment)) {
      for (const { number } of [...this.oldSegments, ...this.segments]) this.leftovers.push(number);
      this.oldSegments = [];
      this.segments = [];
      this.replay = this.#newReplay();
      this.replay.add(segment);
    }

    this.segments.push(segment);
    if (this.#paging !== undefined) this.#freeOlderBytes();
  }

  /** Whether the log has a break before this segment, and can do without all that came before. */
  #beginsLogAfterBreak({ number, content }: Found<ScannedSegment>): boolean {
    const followsBreak = this.#followsGap(number) || this.replay.hasFailed;
    if (!followsBreak || !this.replay.mayRestart) return false;
    return content !== null && canBeginLog(content, this.#snapshot?.index);
  }

  #followsGap(sequence: number): boolean {
    return this.#expected !== null && sequence !== this.#expected;
  }

  /** Bounds the memory: only the last two segments keep their bytes. */
  #freeOlderBytes(): void {
    const thirdLast = this.segments.length - 3;
    if (thirdLast >= 0) this.segments[thirdLast] = withoutBytes(this.segments[thirdLast] as Found<ScannedSegment>);
  }

  #newReplay(): SegmentReplay {
    return new SegmentReplay(this.#directory, this.#check, this.#snapshot, this.#paging);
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
    const { hardState, lastIndex } = decodeBase(base.payload);
    return hardState !== null && lastIndex <= snapshotIndex;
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
      const previousLastIndex = this.#log.add(content);
      this.#segments.push({ sequence: number, salt: content.salt, bytes: content.end, previousLastIndex });
    } catch (error) {
      this.#error = error;
    }
  }

  async finish(): Promise<FoundLog> {
    if (this.#error !== null) throw this.#error;
    if (this.#segments.length === 0) {
      throw new CorruptLogError(this.#directory.path, 0, "there is a snapshot, but no log segment");
    }
    const lastInstallation = this.#log.finish();
    const { hardState, lastIndex, entries } = this.#log.contents;
    const replayed = { hardState, snapshot: this.#snapshot, entries };
    const state = (await this.#paged?.finish(replayed)) ?? replayed;
    return { hardState, lastIndex, segments: this.#segments, lastInstallation, state, reader: this.#paged?.reader };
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

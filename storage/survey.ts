import { KvraftError } from "../runtime/index.js";
import { CorruptLogError, isUnreadable } from "./errors.js";
import type { Directory } from "./files.js";
import { parseNames, segmentName, snapshotName, type Names } from "./format.js";
import type { Checksum } from "./types.js";
import type { LogEnd } from "./records.js";
import { Replay, scanSegment, type ScannedSegment } from "./replay.js";
import type { DataFile } from "./snapshot-file.js";
import { openSnapshot, type FoundSnapshot } from "./snapshots.js";
import type { StoredSnapshot, StoredState } from "./types.js";
import type { Segment } from "./wal.js";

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
  /** If the last WAL record began a snapshot installation, whether that snapshot reached the disk. See `Replay.finish`. */
  readonly awaited: ReturnType<Replay["finish"]>;
}

export interface Survey {
  readonly names: Names;
  readonly snapshots: readonly Omit<Found<StoredSnapshot>, "bytes">[];
  /** The newest snapshot, open for reading, or null if there is none or it is unusable. */
  readonly newest: FoundSnapshot | null;
  /** The segments in format version 1. If newer segments exist too, these are leftovers of the conversion. */
  readonly oldSegments: readonly Found<ScannedSegment>[];
  readonly segments: readonly Found<ScannedSegment>[];
  /** The replayed log, or null if it is absent, unusable, or only exists in format version 1. */
  readonly log: FoundLog | null;
  /** The first reason why the directory cannot be used. */
  readonly problem: KvraftError | null;
  /** Closes the files that are open. */
  close(): Promise<void>;
}

/** Reads and checks everything in a data directory, and changes nothing. */
export async function survey(directory: Directory, check: Checksum): Promise<Survey> {
  const names = parseNames(await directory.disk.list(directory.path));
  const snapshots: Omit<Found<StoredSnapshot>, "bytes">[] = [];
  const files: DataFile[] = [];
  let newest: FoundSnapshot | null = null;
  for (const index of names.snapshots) {
    const of = { name: snapshotName(index), number: index };
    newest = null;
    try {
      newest = await openSnapshot(directory, index);
      files.push(newest.file);
      snapshots.push({ ...of, content: newest.snapshot, problem: null });
    } catch (error) {
      snapshots.push({ ...of, content: null, problem: known(error, directory.pathOf(of.name)) });
    }
  }
  const all: Found<ScannedSegment>[] = [];
  for (const sequence of names.segments) {
    const expected = (all.at(-1)?.number ?? sequence - 1) + 1;
    const parse = (file: string, bytes: Buffer): ScannedSegment => {
      if (sequence === expected) return scanSegment(file, bytes, sequence, check);
      throw new CorruptLogError(directory.pathOf(segmentName(expected)), 0, "the file is missing");
    };
    all.push(await examine(directory, segmentName(sequence), sequence, parse));
  }
  const first = all.findLastIndex(({ content }) => content?.version === 1) + 1;
  const oldSegments = all.slice(0, first);
  const segments = all.slice(first);
  const close = async (): Promise<void> => {
    for (const file of files) await file.close();
  };
  const found = { names, snapshots, newest, oldSegments, segments, close };
  const isUnused = names.snapshots.length + names.oldSnapshots.length === 0;
  try {
    const snapshot = snapshots.at(-1);
    if (snapshot?.problem) throw snapshot.problem;
    const isNone = segments.length === 0 && (isUnused || oldSegments.length > 0);
    return { ...found, log: isNone ? null : replay(directory, snapshot?.content ?? null, segments), problem: null };
  } catch (error) {
    return { ...found, log: null, problem: known(error, directory.path) };
  }
}

function replay(
  directory: Directory,
  snapshot: StoredSnapshot | null,
  segments: readonly Found<ScannedSegment>[],
): FoundLog {
  if (segments.length === 0) throw new CorruptLogError(directory.path, 0, "there is a snapshot, but no log segment");
  const log = new Replay(snapshot?.index ?? 0);
  const files = segments.map(({ number, content, problem }) => {
    if (content === null) throw problem;
    return { sequence: number, salt: content.salt, bytes: content.end, start: log.add(content) };
  });
  const awaited = log.finish();
  const { head, lastIndex, rows } = log.contents;
  return { head, lastIndex, segments: files, awaited, state: { head, snapshot, rows } };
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
    return { name, number, bytes, content: null, problem: known(error, directory.pathOf(name)) };
  }
}

function known(error: unknown, path: string): KvraftError {
  if (error instanceof KvraftError) return error;
  const { code } = error as NodeJS.ErrnoException;
  if (isUnreadable(error)) return new CorruptLogError(path, 0, `it cannot be read (${code})`, { cause: error });
  throw error;
}

import { forkRandom, InvalidArgumentError, KvraftError, realRuntime, resolveSettings } from "../runtime/index.js";
import type { Disk, DiskFile, Runtime } from "../runtime/index.js";
import { DiskFailedError, DiskFullError, isDiskFull, MissingLogError } from "./errors.js";
import { Directory, writeAll } from "./files.js";
import { checksum, oldSnapshotName, segmentName, snapshotName } from "./format.js";
import type { Checksum } from "./types.js";
import { storageLimits, type StorageLimits } from "./limits.js";
import { nodeDisk } from "./node-disk.js";
import { encodeArrival, encodeRevocation, encodeWrites } from "./records.js";
import type { ScannedSegment } from "./replay.js";
import { Snapshots, writeSnapshot } from "./snapshots.js";
import { WalStorage, type DurableStorage, type RecoveredStorage, type StorageHealth } from "./storage.js";
import { survey, type Found, type Survey } from "./survey.js";
import { EMPTY, wholeOf, type StoredState } from "./types.js";
import { readVersion1 } from "./version-1.js";
import { createSegment, Wal, type WalTools } from "./wal.js";

export interface StorageOptions extends Partial<StorageLimits> {
  /** The data directory; made where it does not exist. One process at a time owns it. */
  dir: string;
  /** Default: the real one. */
  disk?: Disk;
  /** For retries, figures and salts. Default: the real one. */
  runtime?: Runtime;
  /**
   * Makes today's rows of those that version 0.1 wrote, where they are not the same. It had a head [term, vote], rows
   * [term, type, data], and snapshots about [term].
   */
  upgrade?: (old: StoredState) => StoredState;
  /** Remembers elsewhere how far the log has come. Without it the loss of the log's end, or of all of it, goes unnoticed. */
  witness?: LogWitness;
  /** Told when the disk gets full, has space again, or fails. */
  onHealth?: (health: StorageHealth) => void;
}

export interface LogWitness {
  /** The number of the newest file that the log ever had; 0: none. */
  readonly newest: number;
  /** Resolves once the number is remembered durably. @throws DiskFullError: it is asked again later */
  note(newest: number): Promise<void>;
}

const NO_WITNESS: LogWitness = { newest: 0, note: () => Promise.resolve() };

/**
 * Opens the durable storage of one server and recovers what it holds: everything that was acknowledged, and maybe
 * writes that were on their way when the last run ended. A torn end of the log is cut off; `recovery` says so.
 * @throws DirectoryLockedError; CorruptLogError, MissingLogError and FormatTooNewError, where nothing was changed;
 * DiskFullError; DiskFailedError; InvalidArgumentError.
 */
export function openStorage(options: StorageOptions): Promise<DurableStorage> {
  return openWith(options, checksum);
}

/** `openStorage` with a checksum of the caller's. */
export async function openWith(options: StorageOptions, check: Checksum): Promise<DurableStorage> {
  const {
    dir,
    disk = nodeDisk,
    runtime = realRuntime(),
    upgrade = (old) => old,
    witness = NO_WITNESS,
    onHealth,
    ...given
  } = options;
  if (typeof dir !== "string" || dir === "") throw new InvalidArgumentError("dir must be the path of a directory");
  const limits = resolveSettings(storageLimits, given);
  const random = forkRandom(runtime.random, "storage");
  const tools: WalTools = {
    now: () => runtime.clock.now(),
    drawSalt: () => random.int(0, 2 ** 32 - 1),
    checksum: check,
    noteSegment: (sequence) => witness.note(sequence),
  };
  const directory = new Directory(dir, disk);
  try {
    await disk.makeDirectory(dir, true);
    const lock = await disk.lock(dir);
    try {
      const recovered = await recover(directory, tools, upgrade, witness);
      return new WalStorage({ directory, lock, ...recovered }, runtime, limits, onHealth);
    } catch (error) {
      await lock.release();
      throw error;
    }
  } catch (error) {
    if (error instanceof KvraftError) throw error;
    throw isDiskFull(error) ? new DiskFullError(dir, error) : new DiskFailedError(dir, error);
  }
}

type Recovered = Omit<RecoveredStorage, "directory" | "lock">;

async function recover(
  directory: Directory,
  tools: WalTools,
  upgrade: (old: StoredState) => StoredState,
  witness: LogWitness,
): Promise<Recovered> {
  const found = await survey(directory, tools.checksum);
  const { log, names, newest, segments, oldSegments, problem } = found;
  const isMissing = (names.segments.at(-1) ?? 0) < witness.newest;
  if (problem !== null || isMissing || log === null) await found.close();
  // What is missing may be the reason why the rest does not go together.
  if (isMissing) {
    const isAll = names.segments.length === 0 && names.snapshots.length === 0;
    throw new MissingLogError(directory.pathOf(segmentName(witness.newest)), isAll);
  }
  if (problem !== null) throw problem;
  if (log === null) {
    const state = oldSegments.length === 0 ? EMPTY : upgrade(await readVersion1(directory, found));
    await begin(directory, tools, found, state);
    return recover(directory, tools, upgrade, witness);
  }
  // Everything is in order; from here on things are changed.
  const removed = await tidy(directory, found);
  const last = segments.at(-1) as Found<ScannedSegment>;
  const { file: name, end, tail } = last.content as ScannedSegment;
  const file = await directory.disk.open(name, "existing");
  await settleEnd(file, last);
  const cut = tail === null ? null : { file: name, offset: end, bytes: last.bytes.length - end, reason: tail };
  const wal = new Wal(directory, tools, log, file);
  if (log.awaited !== null) await wal.append([log.awaited === "arrived" ? encodeArrival() : encodeRevocation()]);
  await wal.dropCovered(log.state.snapshot?.index ?? 0);
  // Before anything is acknowledged: the last run may have ended between the making of a file and the note.
  if (last.number > witness.newest) await witness.note(last.number);
  return {
    wal,
    snapshots: new Snapshots(directory, newest),
    state: log.state,
    recovery: { cut, removed, lostSnapshot: log.awaited === "never came", finishedSnapshot: false },
  };
}

/**
 * Begins a log with `state` in it, which may come from files of version 1. With its segment the directory is in today's
 * format, and what is older is left over; a crash before that leaves the old files as they were.
 */
async function begin(directory: Directory, tools: WalTools, { names }: Survey, state: StoredState): Promise<void> {
  const { head, snapshot } = state;
  // Of an attempt that did not get further.
  await directory.remove(names.snapshots.map(snapshotName));
  if (snapshot !== null) await writeSnapshot(directory, snapshot);
  const sequence = (names.segments.at(-1) ?? 0) + 1;
  const base = { head, lastIndex: snapshot?.index ?? 0, previousEnd: 0 };
  const records = encodeWrites([{ ...wholeOf(state), head: null }], storageLimits.recordBytes.defaultValue);
  const { file } = await createSegment(directory, tools, sequence, base, records);
  await file.close();
}

/**
 * Makes the end of the log durable: from now on what was read counts, although it may be in memory only. It may have been
 * written by a process that died before its sync; or by one whose sync failed, after which the kernel takes what is in
 * memory for written, and no sync brings it to the disk any more. So the records of the last group are written again.
 */
async function settleEnd(file: DiskFile, { bytes, content }: Found<ScannedSegment>): Promise<void> {
  const { syncedEnd, end } = content as ScannedSegment;
  await writeAll(file, bytes.subarray(syncedEnd, end), syncedEnd);
  if (end < bytes.length) await file.truncate(end);
  await file.sync();
}

/** Removes what was left unfinished, and what something newer has replaced. */
async function tidy(directory: Directory, { names, oldSegments }: Survey): Promise<string[]> {
  // A name that the last run gave may not be durable yet.
  await directory.disk.syncDirectory(directory.path);
  const removed = [
    ...names.temporary,
    ...names.snapshots.slice(0, -1).map(snapshotName),
    ...oldSegments.map(({ name }) => name),
    ...names.oldSnapshots.map(oldSnapshotName),
  ];
  await directory.remove(removed);
  return removed;
}

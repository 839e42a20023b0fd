// Notices that a node's files were deleted, moved or replaced. A write to an open file succeeds even then, and is lost.
//
// All of a node's I/O passes through `FileWatch.disk`, so the watch knows the log segments that are open for writing.
// It periodically checks that each one's real path still names that file. A write to an open file does not wait for
// that check. An operation on names, such as creating a snapshot, is checked first and waits while the files are
// missing: it would otherwise fail the storage for good, or change the files of whatever has taken their place.
//
// On the real file system, it also watches the segments' last writes (write-samples.ts), the locks (watched-lock.ts)
// and the other files that a start needs (inventory.ts). A write to a segment does wait while a directory's lock is
// lost. After a pause of the process, it also waits until the locks have been checked, because another process may have
// opened the directory meanwhile.
//
// The watch keeps the real path that the directory had at the start, so an operator may switch a symbolic link. On a
// custom `Disk`, it notices only a missing open segment, and leaves the rest to the next scrub, which reads all files
// back.
//
// A lost lock is taken again, even if a snapshot was deleted with it. If a data file has appeared meanwhile, or a
// length or a last record has changed, the watch assumes that another process has written, even if that process has
// exited.

import { basename, dirname } from "node:path";

import {
  Internal,
  KvraftError,
  type Clock,
  type Disk,
  type DiskFile,
  type DiskLock,
  type FileProbe,
} from "../../runtime/index.js";
import { isAbsence } from "../errors.js";
import type { WaitingDisk } from "./directory-lock.js";
import { Inventory, type ChangedFile } from "./inventory.js";
import { isTakenOver, type OnWait } from "./lock-record.js";
import { joinPath } from "../paths.js";
import { WatchedLock } from "./watched-lock.js";
import { WriteSamples } from "./write-samples.js";

const isSegment = (path: string): boolean => /^wal-\d+\.log$/.test(basename(path));
/** Checks come every second, so a longer gap means that the process was paused or blocked. */
const OVERDUE_MS = 1500;
/**
 * Part of the message of `FilesGoneError`. A client finds it in the timeout error of a call to a node without its
 * files.
 */
export const FILES_ARE_GONE = "was deleted, moved or replaced, so this node serves nothing";
const REMEDY = 'move the same files back, or save its memory with "kvraft backup FILE" or backup() before you stop it';

/** A running node's directory or log was deleted, moved or replaced. Code `FILES_GONE`. */
export class FilesGoneError extends KvraftError {
  static override kvraftName = "FilesGoneError";
  readonly file: string;

  constructor(file: string, remedy: string = REMEDY) {
    super("FILES_GONE", `${file} ${FILES_ARE_GONE}; ${remedy}`);
    this.file = file;
  }
}

/** A file that is open for writing. */
interface OpenFile {
  readonly file: DiskFile;
  /**
   * A few bytes of each recent write, which are read back to notice that the file was overwritten. Only a segment on
   * the real disk has them.
   */
  readonly samples: WriteSamples | undefined;
  path: string;
  /** Whether the last check has found that the path no longer names this file. */
  isDetached?: boolean;
}

export class FileWatch {
  /** The disk for all of the node's files. It follows no symbolic link that has changed since the start. */
  readonly disk: Disk;
  /** Set once two checks in a row have found a file missing, and until a check finds all of them. */
  error: FilesGoneError | null = null;
  /** Undefined on any disk but the real one. */
  readonly inventory: Inventory | undefined;
  onRelock: (directory: string) => void = () => {};
  onLockWait: OnWait | undefined;
  readonly #inner: WaitingDisk;
  readonly #clock: Pick<Clock, "now">;
  readonly #probe: FileProbe;
  readonly #realDirectories = new Map<string, string>();
  readonly #open = new Set<OpenFile>();
  /** Resumes each operation that waits for the files to return. */
  readonly #held: (() => void)[] = [];
  readonly #locks = new Set<WatchedLock>();
  /** The operations in flight, and the number of those that have ever begun. */
  readonly #running = new Set<Promise<unknown>>();
  #begun = 0;
  /** When the last completed check of the locks began. */
  #checkedAtMs = Infinity;
  #wasMissing = false;
  #isWatching = false;
  #isClosed = false;

  constructor(inner: Disk, clock: Pick<Clock, "now">) {
    this.#clock = clock;
    this.#inner = inner;
    this.#probe = probeOf(inner);
    this.inventory = this.#probe.inspector && new Inventory(inner, this.#probe.inspector);
    const { freeBytes } = inner;
    this.disk = {
      makeDirectory: (path, isPrivate) => this.#whilePresent(() => this.#makeDirectory(path, isPrivate)),
      list: (path) => this.#whilePresent(() => inner.list(this.realPath(path))),
      read: (path) => this.#whilePresent(() => inner.read(this.realPath(path))),
      open: (path, mode) => this.#whilePresent(() => this.#openFile(this.realPath(path), mode)),
      rename: (from, to) => this.#whilePresent(() => this.#rename(this.realPath(from), this.realPath(to))),
      remove: (path) => this.#whilePresent(() => this.#remove(this.realPath(path))),
      syncDirectory: (path) => this.#whilePresent(() => inner.syncDirectory(this.realPath(path))),
      lock: (path) => this.#lock(path),
      ...(freeBytes && { freeBytes: (path: string) => freeBytes.call(inner, this.realPath(path)) }),
    };
  }

  /** Call it once the node has started, and `check` periodically from then on. */
  start(): void {
    this.#isWatching = true;
    this.#checkedAtMs = this.#clock.now();
  }

  /** Updates `error`. A check that fails proves nothing, and so changes nothing. */
  async check(): Promise<void> {
    const missing = await (this.inventory ? this.relock() : this.findMissing());
    if (missing === null) {
      this.error = null;
      this.#releaseHeld();
    } else if (missing !== undefined) {
      // A lock that could not be taken again needs no second check.
      const remedy = [...this.#locks].find(({ file }) => file === missing)?.remedy;
      const error = new FilesGoneError(missing, remedy);
      if (remedy !== undefined && error.message !== this.error?.message) {
        this.error = error;
      } else if (this.#wasMissing) {
        this.error ??= error;
      }
    }
    this.#wasMissing = typeof missing === "string";
  }

  /** Takes the lost locks again, if all open segments are in place. Returns what `findMissing` finds after that. */
  async relock(): Promise<string | null | undefined> {
    const missing = await this.findMissing();
    const lost = [...this.#locks].filter(({ isLost }) => isLost);
    if (!lost.some(({ file }) => file === missing)) return missing;
    for (const lock of lost) {
      await lock.retake(() => this.#isUntouched(lock.directory));
      if (lock.isLost) return lock.file;
      if (this.error === null) this.onRelock(lock.directory);
    }
    this.#releaseHeld();
    return this.findMissing();
  }

  /**
   * Returns the path of an open segment or a lock that is lost now, null if none is, and undefined if that is unknown.
   */
  async findMissing(): Promise<string | null | undefined> {
    const missing = await this.#findMissingName();
    if (missing !== null || this.inventory === undefined) return missing;
    return this.#findSegment(async ({ samples }) => samples?.areIntact().catch(() => undefined));
  }

  /** Like `findMissing`, but it checks only the paths and the locks, and reads no writes back. */
  async #findMissingName(): Promise<string | null | undefined> {
    const detached = await this.#findSegment(async (open) => {
      const isThere = await this.#probe
        .names(open.path, open.file)
        .catch((error) => (isAbsence(error) ? false : undefined));
      open.isDetached = isThere === false;
      return isThere;
    });
    if (this.inventory === undefined) return detached;
    const beganAtMs = this.#clock.now();
    await Promise.all(Array.from(this.#locks, (lock) => lock.check()));
    this.#checkedAtMs = beganAtMs;
    return detached ?? this.#lostLock()?.file ?? detached;
  }

  /**
   * Returns the data files, other than the open segments, that have changed. It leaves out those that this node was
   * changing itself.
   */
  async findChanged(retries = 1): Promise<ChangedFile[]> {
    const changed = (await this.inventory?.findChanged()) ?? [];
    if (changed.length > 0) await Promise.allSettled(this.#running);
    const current = changed.filter((file) => file.isCurrent());
    return current.length < changed.length && retries > 0 ? this.findChanged(retries - 1) : current;
  }

  /**
   * Returns the path of the first open segment that fails `isSound`, null if all pass, and undefined if that is
   * unknown.
   */
  async #findSegment(isSound: (open: OpenFile) => Promise<boolean | undefined>): Promise<string | null | undefined> {
    let isKnown = true;
    for (const open of this.#open) {
      if (!isSegment(open.path)) continue;
      const verdict = await isSound(open);
      // Compaction may have closed and removed the segment meanwhile.
      if (!this.#open.has(open)) continue;
      if (verdict === false) return open.path;
      if (verdict === undefined) isKnown = false;
    }
    return isKnown ? null : undefined;
  }

  #lostLock(): WatchedLock | undefined {
    for (const lock of this.#locks) {
      lock.isLost ||= isTakenOver(lock.directory);
      if (lock.isLost) return lock;
    }
    return undefined;
  }

  /** Whether a directory is as this node has left it, or undefined if the node itself was busy there. */
  async #isUntouched(directory: string): Promise<boolean | undefined> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running);
    const begun = this.#begun;
    let isSame = await this.inventory?.matches(directory);
    for (const { file, path, samples } of this.#open) {
      if (samples === undefined || !isSegment(path) || dirname(joinPath(path)) !== directory) continue;
      isSame &&= await this.#probe.inspector?.hasOwnLength(file);
      // This node's recent writes must still be there, and no record may follow the last of them.
      isSame &&= (await samples.areIntact()) && (await samples.areLast());
      // The directory may have been moved during the comparison.
      if (!(await this.#probe.names(path, file))) return undefined;
    }
    return begun === this.#begun ? isSame : undefined;
  }

  /** From now on, an operation fails instead of waiting for the files. */
  close(): void {
    this.#isClosed = true;
    this.#releaseHeld();
  }

  #releaseHeld(): void {
    for (const release of this.#held.splice(0)) release();
  }

  /**
   * Runs an operation once the node's files are in place, and repeats it if it failed because they had just vanished.
   */
  async #whilePresent<T>(operation: () => Promise<T>): Promise<T> {
    if (!this.#isWatching) return operation();
    await this.#awaitFiles();
    for (;;) {
      try {
        return await this.#track(operation());
      } catch (error) {
        if (!isAbsence(error) || !(await this.#awaitFiles())) throw error;
      }
    }
  }

  #track<T>(operation: Promise<T>): Promise<T> {
    const end = (): boolean => this.#running.delete(operation);
    this.#begun++;
    this.#running.add(operation);
    operation.then(end, end);
    return operation;
  }

  #write<T>(open: OpenFile, write: () => Promise<T>): Promise<T> {
    if (this.#clock.now() - this.#checkedAtMs < OVERDUE_MS) return this.#whileLocked(open, write);
    return this.#findMissingName().then(() => this.#whileLocked(open, write));
  }

  /** Delays a write while another process may own the file. @throws FilesGoneError if the node closes first */
  #whileLocked<T>(open: OpenFile, write: () => Promise<T>): Promise<T> {
    const lost = this.#lostLock();
    if (lost === undefined || open.isDetached) return this.#track(write());
    // Nothing takes a lock again before the node has started.
    if (this.#isClosed || !this.#isWatching) return Promise.reject(new FilesGoneError(lost.file, lost.remedy));
    return new Promise<void>((release) => this.#held.push(release)).then(() => this.#whileLocked(open, write));
  }

  /** Resolves to whether it had to wait. @throws FilesGoneError if the node closes first */
  async #awaitFiles(): Promise<boolean> {
    for (let hasWaited = false; ; hasWaited = true) {
      const missing = this.error?.file ?? (await this.#findMissingName());
      if (typeof missing !== "string") return hasWaited;
      if (this.#isClosed) throw (this.error ??= new FilesGoneError(missing));
      await new Promise<void>((release) => this.#held.push(release));
    }
  }

  /** Returns the path under which a file or directory is watched. */
  realPath(path: string): string {
    const known = this.#realDirectories.get(path);
    if (known !== undefined) return known;
    const parent = dirname(path);
    const realParent = this.#realDirectories.get(parent) ?? parent;
    return realParent === parent ? path : joinPath(realParent, basename(path));
  }

  async #makeDirectory(path: string, isPrivate: boolean | undefined): Promise<void> {
    const target = this.realPath(path);
    await this.#inner.makeDirectory(target, isPrivate);
    const real = await this.#probe.realPath?.(target).catch(() => undefined);
    if (real !== undefined) this.#realDirectories.set(path, real);
    if (!this.#isWatching) await this.inventory?.note(joinPath(this.realPath(path), "node.json"));
  }

  async #lock(path: string): Promise<DiskLock> {
    const { inspector } = this.#probe;
    const take = (directory: string): Promise<DiskLock> => this.#inner.lock(directory, this.onLockWait);
    if (inspector === undefined) return take(path);
    const realPath = joinPath(this.realPath(path));
    const lock = new WatchedLock(realPath, () => take(realPath), inspector);
    await lock.adopt(await take(path));
    await this.inventory?.survey(lock.directory);
    this.#locks.add(lock);
    return {
      release: () => {
        this.#locks.delete(lock);
        return lock.release();
      },
    };
  }

  async #openFile(path: string, mode: Parameters<Disk["open"]>[1]): Promise<DiskFile> {
    const file = await this.#inner.open(path, mode);
    if (mode === "read") return file;
    const samples = this.inventory && basename(path).startsWith("wal-") ? new WriteSamples(file) : undefined;
    const open: OpenFile = { file, path, samples };
    this.#open.add(open);
    if (samples !== undefined) {
      await this.inventory?.note(path, true);
      return this.#sampled(open, samples);
    }
    // A snapshot that is being written waits too, because the disk would refuse it for good after a takeover.
    const isGuarded = this.inventory !== undefined && basename(path).startsWith("snapshot-");
    const guarded =
      (write: DiskFile["write"]): DiskFile["write"] =>
      (bytes, position) => {
        const run = (): Promise<number> => write.call(file, bytes, position);
        return isGuarded ? this.#whileLocked(open, run) : run();
      };
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: guarded((bytes, position) => file.write(bytes, position)),
      ...(file.writeSynced && { writeSynced: guarded(file.writeSynced) }),
      sync: () => file.sync(),
      truncate: (size) => file.truncate(size),
      close: () => {
        this.#open.delete(open);
        return file.close();
      },
    };
  }

  /** Wraps a segment's file, so that its writes wait while a lock is lost, and are recorded in `samples`. */
  #sampled(open: OpenFile, samples: WriteSamples): DiskFile {
    const { file } = open;
    const sampling =
      (write: DiskFile["write"]): DiskFile["write"] =>
      (bytes, position) =>
        this.#write(open, async () => {
          const count = await write.call(file, bytes, position);
          samples.add(bytes.subarray(0, count), position);
          return count;
        });
    const close = async (): Promise<void> => {
      const hasName = this.#open.delete(open);
      const isIntact = await samples.areIntact().catch(() => true);
      await file.close();
      if (hasName) await this.inventory?.settle(open.path, isIntact);
    };
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: sampling(file.write),
      ...(file.writeSynced && { writeSynced: sampling(file.writeSynced) }),
      sync: () => file.sync(),
      truncate: (size) =>
        this.#write(open, () => {
          samples.truncate(size);
          return file.truncate(size);
        }),
      close: () => this.#track(close()),
    };
  }

  /** A new segment is open under a temporary name before it gets its own. */
  async #rename(from: string, to: string): Promise<void> {
    this.#forget(to);
    const rename = (): Promise<void> => this.#inner.rename(from, to);
    await (this.inventory?.move(from, to, isSegment(to), rename) ?? rename());
    for (const open of this.#open) if (open.path === from) open.path = to;
  }

  async #remove(path: string): Promise<void> {
    this.#forget(path);
    await this.#inner.remove(path);
    this.inventory?.forget(path);
  }

  #forget(path: string): void {
    for (const open of this.#open) if (open.path === path) this.#open.delete(open);
  }
}

/** A user's disk has only the documented methods. They show that a file is missing, but not that it was replaced. */
function probeOf(disk: Disk): FileProbe {
  const probe = Object.getOwnPropertyDescriptor(disk, Internal.probe)?.value as FileProbe | undefined;
  // A user's copy of a built-in disk may map its paths to others.
  if (probe?.disk === disk) return probe;
  return { disk, names: async (path) => (await disk.list(dirname(path))).includes(basename(path)) };
}

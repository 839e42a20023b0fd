// Notices that a node's files were deleted, moved or replaced. A write to an open file succeeds even then, and is lost.
//
// All of a node's I/O passes through `FileWatch.disk`, so the watch knows the log segments that are open for writing.
// The node calls `check` every second, which verifies that each segment's path still names the open file.
//
// On the real file system the watch also verifies three more things:
//
//   write-samples.ts   the last writes are still in their segment
//   watched-lock.ts    the lock of each directory still exists
//   inventory.ts       the other files that a start needs are unchanged
//
// On a custom `Disk` it notices only a missing open segment. The rest is left to the next scrub, which reads all files.
//
// While something is wrong, the watch delays operations:
//
// - An operation on a path, such as a rename, waits while a segment or a lock is missing. It would otherwise fail the
//   storage for good, or change the files of whatever has taken their place.
// - A write to a segment or a snapshot waits while a lock is lost, because another process may have opened the
//   directory. After a pause of the process, a write to a segment also waits for a check of the locks.
//
// The watch takes a lost lock again, unless another process has written meanwhile, even one that has since exited. A
// new data file, a changed length or a changed last record counts as such a write. A deleted snapshot does not.

import { basename, dirname } from "node:path";

import {
  Internal,
  KvraftError,
  type Clock,
  type Disk,
  type DiskFile,
  type DiskLock,
  type FileInspector,
  type FileProbe,
} from "../../runtime/index.js";
import { isAbsence } from "../errors.js";
import type { WaitingDisk } from "./directory-lock.js";
import type { OnWait } from "./doubtful-locks.js";
import { Inventory, type ChangedFile } from "./inventory.js";
import { isTakenOver } from "./lock-record.js";
import { joinPath } from "../paths.js";
import { WatchedLock } from "./watched-lock.js";
import { WriteSamples } from "./write-samples.js";

const isSegment = (path: string): boolean => /^wal-\d+\.log$/.test(basename(path));
/** Unlike `isSegment`, this also accepts the temporary name under which a new segment is opened. */
const isOrBecomesSegment = (path: string): boolean => basename(path).startsWith("wal-");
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

/** The result of a search: the path of a missing file, `NONE_MISSING`, or `CANNOT_TELL` if the search failed. */
type MissingPath = string | typeof NONE_MISSING | typeof CANNOT_TELL;
const NONE_MISSING = null;
const CANNOT_TELL = undefined;

export class FileWatch {
  /**
   * The disk for all of the node's files. It keeps using the real paths that the directories had at the start, so an
   * operator may switch a symbolic link.
   */
  readonly disk: Disk;
  /** Set once two checks in a row have found a file missing, and until a check finds all of them. */
  error: FilesGoneError | null = null;
  /** The inventory exists only on the real file system. */
  readonly inventory: Inventory | undefined;
  /**
   * Called when a lost lock was taken again while `error` was null. Otherwise the change of `error` shows the recovery.
   */
  onRelock: (directory: string) => void = () => {};
  onLockWait: OnWait | undefined;
  readonly #inner: WaitingDisk;
  readonly #clock: Pick<Clock, "now">;
  /** Tells whether a path still names an open file. Only on the real file system does it have an `inspector`. */
  readonly #probe: FileProbe;
  readonly #realDirectories = new Map<string, string>();
  readonly #openFiles = new Set<OpenFile>();
  /** Resumes each operation that waits for the files to return. */
  readonly #waiters: (() => void)[] = [];
  readonly #locks = new Set<WatchedLock>();
  /** The operations in flight, and the number of those that have ever begun. */
  readonly #running = new Set<Promise<unknown>>();
  #begunCount = 0;
  /** When the last completed check of the locks began. It is Infinity before `start`, so that no check is overdue. */
  #checkedAtMs = Infinity;
  /** Whether the previous `check` found a file missing. */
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

  get #isRealDisk(): boolean {
    return this.inventory !== undefined;
  }

  /** Call it once the node has started, and `check` periodically from then on. */
  start(): void {
    this.#isWatching = true;
    this.#checkedAtMs = this.#clock.now();
  }

  /**
   * Updates `error`. On the real file system, it first tries to take the lost locks again. A check that fails proves
   * nothing, and leaves `error` as it is.
   */
  async check(): Promise<void> {
    const missing = this.#isRealDisk ? await this.relock() : await this.findMissing();
    if (missing === NONE_MISSING) {
      this.error = null;
      this.#wakeWaiters();
    } else if (missing !== CANNOT_TELL) {
      this.#report(missing);
    }
    this.#wasMissing = typeof missing === "string";
  }

  #report(missing: string): void {
    const lock = [...this.#locks].find(({ file }) => file === missing);
    if (lock?.remedy === undefined) {
      // The file may be gone only for a moment, so report it when the second check in a row misses one.
      if (this.#wasMissing) this.error ??= new FilesGoneError(missing);
      return;
    }

    // The lock has a remedy because it could not be taken again. Report that at once, and whenever the remedy changes.
    const error = new FilesGoneError(missing, lock.remedy);
    if (error.message !== this.error?.message) this.error = error;
  }

  /** Takes the lost locks again, if all open segments are in place. Returns what `findMissing` finds after that. */
  async relock(): Promise<MissingPath> {
    const missing = await this.findMissing();
    const lost = [...this.#locks].filter(({ isLost }) => isLost);
    // `findMissing` reports a segment's path before a lock's. So if it reports a lock, it has found no segment missing.
    const isLockMissing = lost.some(({ file }) => file === missing);
    if (!isLockMissing) return missing;

    for (const lock of lost) {
      await lock.retake(() => this.#isUntouched(lock.directory));
      if (lock.isLost) return lock.file;
      if (this.error === null) this.onRelock(lock.directory);
    }
    this.#wakeWaiters();
    return this.findMissing();
  }

  /** Searches for a lost lock, and for an open segment that is missing or whose recent writes were overwritten. */
  async findMissing(): Promise<MissingPath> {
    const missing = await this.#findMissingPathOrLock();
    if (missing !== NONE_MISSING || !this.#isRealDisk) return missing;
    return this.#findSegment(async ({ samples }) => samples?.areIntact().catch(() => CANNOT_TELL));
  }

  /** Like `findMissing`, but it checks only the paths and the locks, and reads no writes back. */
  async #findMissingPathOrLock(): Promise<MissingPath> {
    const detached = await this.#findSegment(async (open) => {
      const isThere = await this.#isFileAt(open.file, open.path).catch((error) =>
        isAbsence(error) ? false : CANNOT_TELL,
      );
      open.isDetached = isThere === false;
      return isThere;
    });
    if (!this.#isRealDisk) return detached;

    const beganAtMs = this.#clock.now();
    await Promise.all(Array.from(this.#locks, (lock) => lock.check()));
    this.#checkedAtMs = beganAtMs;

    if (typeof detached === "string") return detached;
    const lost = this.#detectLostLock();
    return lost === undefined ? detached : lost.file;
  }

  /** Whether a path still leads to an open file. It may reject with ENOENT instead of resolving to false. */
  #isFileAt(file: DiskFile, path: string): Promise<boolean> {
    return this.#probe.names(path, file);
  }

  /**
   * Returns the data files, other than the open segments, that another program has changed. The node runs a scrub if
   * such a change lasts.
   */
  async findChanged(retries = 1): Promise<ChangedFile[]> {
    const changed = (await this.inventory?.findChanged()) ?? [];

    // This node may have been replacing or removing such a file itself. Wait for its operations in flight, and leave
    // out the files that they have replaced or removed. If there were any, search once more.
    if (changed.length > 0) await Promise.allSettled(this.#running);
    const current = changed.filter((file) => file.isCurrent());
    return current.length < changed.length && retries > 0 ? this.findChanged(retries - 1) : current;
  }

  /** Searches for the first open segment that fails `isSound`, which may also resolve to `CANNOT_TELL`. */
  async #findSegment(isSound: (open: OpenFile) => Promise<boolean | undefined>): Promise<MissingPath> {
    let isKnown = true;
    for (const open of this.#openFiles) {
      if (!isSegment(open.path)) continue;
      const verdict = await isSound(open);
      // Compaction may have closed and removed the segment meanwhile.
      if (!this.#openFiles.has(open)) continue;
      if (verdict === false) return open.path;
      if (verdict === CANNOT_TELL) isKnown = false;
    }
    return isKnown ? NONE_MISSING : CANNOT_TELL;
  }

  /** Returns the first lost lock. On the way, it marks a lock as lost if another process has taken it over. */
  #detectLostLock(): WatchedLock | undefined {
    for (const lock of this.#locks) {
      lock.isLost ||= isTakenOver(lock.directory);
      if (lock.isLost) return lock;
    }
    return undefined;
  }

  /** Whether a directory is as this node has left it, or `CANNOT_TELL` if the node itself was busy there. */
  async #isUntouched(directory: string): Promise<boolean | typeof CANNOT_TELL> {
    // Both exist, because only locks on the real file system are taken again.
    const inventory = this.inventory as Inventory;
    const inspector = this.#probe.inspector as FileInspector;

    while (this.#running.size > 0) await Promise.allSettled(this.#running);
    const begun = this.#begunCount;

    let isSame = await inventory.matches(directory);
    for (const { file, path, samples } of this.#openFiles) {
      if (samples === undefined || !isSegment(path) || dirname(joinPath(path)) !== directory) continue;

      // The segment must have its length and this node's recent writes, and no record may follow the last of them.
      if (isSame) isSame = await inspector.hasPreallocatedLength(file);
      if (isSame) isSame = await samples.areIntact();
      if (isSame) isSame = await samples.areLast();

      // Even a difference proves nothing if the directory was moved during the comparison.
      const isInPlace = await this.#isFileAt(file, path);
      if (!isInPlace) return CANNOT_TELL;
    }

    // The comparison proves nothing if this node has begun an operation meanwhile.
    return begun === this.#begunCount ? isSame : CANNOT_TELL;
  }

  /** From now on, an operation fails instead of waiting for the files. */
  close(): void {
    this.#isClosed = true;
    this.#wakeWaiters();
  }

  #wakeWaiters(): void {
    for (const release of this.#waiters.splice(0)) release();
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
        if (!isAbsence(error)) throw error;
        // If the node's files have vanished, wait for them and repeat. If there is nothing to wait for, the error
        // stands.
        const hasWaited = await this.#awaitFiles();
        if (!hasWaited) throw error;
      }
    }
  }

  #track<T>(operation: Promise<T>): Promise<T> {
    const end = (): boolean => this.#running.delete(operation);
    this.#begunCount++;
    this.#running.add(operation);
    operation.then(end, end);
    return operation;
  }

  /**
   * Like `#whileLocked`, but after a pause of the process it first checks the locks, which may have been taken over.
   */
  #writeSegment<T>(open: OpenFile, write: () => Promise<T>): Promise<T> {
    if (this.#clock.now() - this.#checkedAtMs < OVERDUE_MS) return this.#whileLocked(open, write);
    return this.#findMissingPathOrLock().then(() => this.#whileLocked(open, write));
  }

  /** Delays a write while another process may own the file. @throws FilesGoneError if the node closes first */
  #whileLocked<T>(open: OpenFile, write: () => Promise<T>): Promise<T> {
    const lost = this.#detectLostLock();
    // A detached file may be written without the lock, because it is no longer the file that its path leads to.
    if (lost === undefined || open.isDetached) return this.#track(write());

    // Nothing takes a lock again before the node has started.
    if (this.#isClosed || !this.#isWatching) return Promise.reject(new FilesGoneError(lost.file, lost.remedy));
    return new Promise<void>((release) => this.#waiters.push(release)).then(() => this.#whileLocked(open, write));
  }

  /**
   * Waits until no segment or lock is missing, and resolves to whether it had to wait.
   * @throws FilesGoneError if the node closes first
   */
  async #awaitFiles(): Promise<boolean> {
    for (let hasWaited = false; ; hasWaited = true) {
      const missing = this.error?.file ?? (await this.#findMissingPathOrLock());
      if (typeof missing !== "string") return hasWaited;
      if (this.#isClosed) {
        this.error ??= new FilesGoneError(missing);
        throw this.error;
      }
      await new Promise<void>((release) => this.#waiters.push(release));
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

  /** Creates a directory if it is missing, and begins to watch it: it notes the real path, and any node.json in it. */
  async #makeDirectory(path: string, isPrivate: boolean | undefined): Promise<void> {
    const target = this.realPath(path);
    await this.#inner.makeDirectory(target, isPrivate);
    const real = await this.#probe.realPath?.(target).catch(() => undefined);
    if (real !== undefined) this.#realDirectories.set(path, real);

    // During the start, this may be the node's own directory. Add its node.json, which a start needs, to the inventory.
    if (!this.#isWatching) await this.inventory?.recordFile(joinPath(this.realPath(path), "node.json"), "complete");
  }

  async #lock(path: string): Promise<DiskLock> {
    const { inspector } = this.#probe;
    const take = (directory: string): Promise<DiskLock> => this.#inner.lock(directory, this.onLockWait);
    if (inspector === undefined) return take(path);

    // With one argument, `joinPath` only normalizes the path, so that it can be compared with others.
    const realPath = joinPath(this.realPath(path));
    const lock = new WatchedLock(realPath, () => take(realPath), inspector);
    await lock.adopt(await take(path));
    await this.inventory?.recordDirectory(lock.directory);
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

    const samples = this.#isRealDisk && isOrBecomesSegment(path) ? new WriteSamples(file) : undefined;
    const open: OpenFile = { file, path, samples };
    this.#openFiles.add(open);
    if (samples === undefined) return this.#wrapUnsampled(open);

    await this.inventory?.recordFile(path, "growing");
    return this.#wrapSegment(open, samples);
  }

  /**
   * Wraps a file that has no samples. The writes of a snapshot still wait while a lock is lost, because after a
   * takeover the real disk would refuse them, and that would fail the storage for good.
   */
  #wrapUnsampled(open: OpenFile): DiskFile {
    const { file, path } = open;
    const needsLock = this.#isRealDisk && basename(path).startsWith("snapshot-");
    /** Wraps either of the file's two write methods. */
    const withLockWait =
      (write: DiskFile["write"]): DiskFile["write"] =>
      (bytes, position) => {
        const run = (): Promise<number> => write.call(file, bytes, position);
        return needsLock ? this.#whileLocked(open, run) : run();
      };
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: withLockWait((bytes, position) => file.write(bytes, position)),
      ...(file.writeSynced && { writeSynced: withLockWait(file.writeSynced) }),
      sync: () => file.sync(),
      truncate: (size) => file.truncate(size),
      close: () => {
        this.#openFiles.delete(open);
        return file.close();
      },
    };
  }

  /** Wraps a segment's file, so that its writes wait while a lock is lost, and are recorded in `samples`. */
  #wrapSegment(open: OpenFile, samples: WriteSamples): DiskFile {
    const { file } = open;
    const withSampling =
      (write: DiskFile["write"]): DiskFile["write"] =>
      (bytes, position) =>
        this.#writeSegment(open, async () => {
          const count = await write.call(file, bytes, position);
          samples.add(bytes.subarray(0, count), position);
          return count;
        });

    const close = async (): Promise<void> => {
      // `#stopWatching` has already dropped the file from the set if this node has removed or replaced it.
      const wasWatched = this.#openFiles.delete(open);
      const isIntact = await samples.areIntact().catch(() => true);
      await file.close();
      if (wasWatched) await this.inventory?.recordClosed(open.path, isIntact);
    };
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: withSampling(file.write),
      ...(file.writeSynced && { writeSynced: withSampling(file.writeSynced) }),
      sync: () => file.sync(),
      truncate: (size) =>
        this.#writeSegment(open, () => {
          samples.truncate(size);
          return file.truncate(size);
        }),
      close: () => this.#track(close()),
    };
  }

  /**
   * Renames a file, and follows it if it is open: a new segment is open under a temporary name before it gets its own.
   */
  async #rename(from: string, to: string): Promise<void> {
    this.#stopWatching(to);
    const rename = (): Promise<void> => this.#inner.rename(from, to);
    if (this.inventory === undefined) {
      await rename();
    } else {
      // The inventory runs the rename itself, because it must inspect the file first.
      await this.inventory.move(from, to, isSegment(to) ? "growing" : "complete", rename);
    }
    for (const open of this.#openFiles) if (open.path === from) open.path = to;
  }

  async #remove(path: string): Promise<void> {
    this.#stopWatching(path);
    await this.#inner.remove(path);
    this.inventory?.forget(path);
  }

  #stopWatching(path: string): void {
    for (const open of this.#openFiles) if (open.path === path) this.#openFiles.delete(open);
  }
}

/**
 * Returns the probe of a built-in disk. For a custom disk it builds one from `list`, which shows that a file is
 * missing, but not that it was replaced.
 */
function probeOf(disk: Disk): FileProbe {
  const probe = Object.getOwnPropertyDescriptor(disk, Internal.probe)?.value as FileProbe | undefined;
  // A custom disk such as `{ ...builtInDisk, open }` has copied the probe, but may map paths differently. So use a
  // probe only with the disk that it was made for.
  if (probe?.disk === disk) return probe;
  return { disk, names: async (path) => (await disk.list(dirname(path))).includes(basename(path)) };
}

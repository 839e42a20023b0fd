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

/** The result of a search: the path of a missing file, null if none is missing, or undefined if the search failed. */
type MissingPath = string | null | undefined;

export class FileWatch {
  /**
   * The disk for all of the node's files. It keeps using the real paths that the directories had at the start, so an
   * operator may switch a symbolic link.
   */
  readonly disk: Disk;
  /** Set once two checks in a row have found a file missing, and until a check finds all of them. */
  error: FilesGoneError | null = null;
  /** It exists only on the real file system, so this class also tests it to learn whether it runs there. */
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
    const missing = await (this.inventory ? this.relock() : this.findMissing());
    if (missing === null) {
      this.error = null;
      this.#wakeWaiters();
    } else if (missing !== undefined) {
      // Only a lock that could not be taken again has a remedy. Report such a lock at once, and again whenever its
      // remedy, which is part of the message, changes. Report any other file when the second check in a row misses one.
      const remedy = [...this.#locks].find(({ file }) => file === missing)?.remedy;
      const error = new FilesGoneError(missing, remedy);
      const hasNewRemedy = remedy !== undefined && error.message !== this.error?.message;
      if (hasNewRemedy) {
        this.error = error;
      } else if (this.#wasMissing) {
        this.error ??= error;
      }
    }
    this.#wasMissing = typeof missing === "string";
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
    if (missing !== null || this.inventory === undefined) return missing;
    return this.#findSegment(async ({ samples }) => samples?.areIntact().catch(() => undefined));
  }

  /** Like `findMissing`, but it checks only the paths and the locks, and reads no writes back. */
  async #findMissingPathOrLock(): Promise<MissingPath> {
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

    // Prefer a missing segment, then a lost lock. With neither, `detached` still tells null from undefined.
    return detached ?? this.#detectLostLock()?.file ?? detached;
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

  /** Searches for the first open segment that fails `isSound`, which resolves to undefined if it cannot tell. */
  async #findSegment(isSound: (open: OpenFile) => Promise<boolean | undefined>): Promise<MissingPath> {
    let isKnown = true;
    for (const open of this.#openFiles) {
      if (!isSegment(open.path)) continue;
      const verdict = await isSound(open);
      // Compaction may have closed and removed the segment meanwhile.
      if (!this.#openFiles.has(open)) continue;
      if (verdict === false) return open.path;
      if (verdict === undefined) isKnown = false;
    }
    return isKnown ? null : undefined;
  }

  /** Returns the first lost lock. On the way, it marks a lock as lost if another process has taken it over. */
  #detectLostLock(): WatchedLock | undefined {
    for (const lock of this.#locks) {
      lock.isLost ||= isTakenOver(lock.directory);
      if (lock.isLost) return lock;
    }
    return undefined;
  }

  /** Whether a directory is as this node has left it, or undefined if the node itself was busy there. */
  async #isUntouched(directory: string): Promise<boolean | undefined> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running);
    const begun = this.#begunCount;

    // Each comparison runs only if all earlier ones have passed. The inventory and the inspector always exist here,
    // because only locks on the real file system are taken again, so `isSame` is never undefined.
    let isSame = await this.inventory?.matches(directory);
    for (const { file, path, samples } of this.#openFiles) {
      if (samples === undefined || !isSegment(path) || dirname(joinPath(path)) !== directory) continue;
      isSame &&= await this.#probe.inspector?.hasOwnLength(file);
      // This node's recent writes must still be there, and no record may follow the last of them.
      isSame &&= (await samples.areIntact()) && (await samples.areLast());
      // The directory may have been moved during the comparison.
      if (!(await this.#probe.names(path, file))) return undefined;
    }

    // The comparison proves nothing if this node has begun an operation meanwhile.
    return begun === this.#begunCount ? isSame : undefined;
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
        if (!(await this.#awaitFiles())) throw error;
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
      if (this.#isClosed) throw (this.error ??= new FilesGoneError(missing));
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

  async #makeDirectory(path: string, isPrivate: boolean | undefined): Promise<void> {
    const target = this.realPath(path);
    await this.#inner.makeDirectory(target, isPrivate);
    const real = await this.#probe.realPath?.(target).catch(() => undefined);
    if (real !== undefined) this.#realDirectories.set(path, real);

    // During the start, this may be the node's own directory. Add its node.json, which a start needs, to the inventory.
    if (!this.#isWatching) await this.inventory?.note(joinPath(this.realPath(path), "node.json"));
  }

  async #lock(path: string): Promise<DiskLock> {
    const { inspector } = this.#probe;
    const take = (directory: string): Promise<DiskLock> => this.#inner.lock(directory, this.onLockWait);
    if (inspector === undefined) return take(path);

    // With one argument, `joinPath` only normalizes the path, so that it can be compared with others.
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
    this.#openFiles.add(open);
    if (samples !== undefined) {
      await this.inventory?.note(path, /* isGrowing */ true);
      return this.#wrapSegment(open, samples);
    }

    // Any other file needs no samples. The writes of a snapshot still wait while a lock is lost, because after a
    // takeover the real disk would refuse them, and that would fail the storage for good.
    const needsLock = this.inventory !== undefined && basename(path).startsWith("snapshot-");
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
      if (wasWatched) await this.inventory?.settle(open.path, isIntact);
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
    // An inventory runs the rename itself, because it must inspect the file first. Without one, rename directly.
    await (this.inventory?.move(from, to, isSegment(to), rename) ?? rename());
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

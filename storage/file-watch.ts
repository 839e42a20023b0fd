// Notices that a node's files were deleted, moved or replaced. A write to an open file succeeds even then, and is lost.
//
// All of a node's I/O passes through `FileWatch.disk`, so the watch knows the log segments that are open for writing.
// It periodically checks that each one's real path still names that file. Writes cost nothing extra. An operation on
// names, such as creating a snapshot, is checked first and waits while the files are missing: it would otherwise fail
// the storage for good, or change the files of whatever has taken their place.

import { basename, dirname } from "node:path";

import { Internal, KvraftError, type Disk, type DiskFile, type FileProbe } from "../runtime/index.js";
import { isAbsence } from "./errors.js";
import { joinPath } from "./paths.js";

const SEGMENT = /^wal-\d+\.log$/;
/** A client finds this text in the timeout of a call to such a node. */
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
  path: string;
}

export class FileWatch {
  /** The disk for all of the node's files. It follows no symbolic link that has changed since the start. */
  readonly disk: Disk;
  /** Set once two checks in a row have found a file missing, and until a check finds all of them. */
  error: FilesGoneError | null = null;
  readonly #inner: Disk;
  readonly #probe: FileProbe;
  readonly #realDirectories = new Map<string, string>();
  readonly #open = new Set<OpenFile>();
  /** The operations that wait for the files to return. */
  readonly #held: (() => void)[] = [];
  #wasMissing = false;
  #isWatching = false;
  #isClosed = false;

  constructor(inner: Disk) {
    this.#inner = inner;
    this.#probe = probeOf(inner);
    const { freeBytes } = inner;
    this.disk = {
      makeDirectory: (path, isPrivate) => this.#whilePresent(() => this.#makeDirectory(path, isPrivate)),
      list: (path) => this.#whilePresent(() => inner.list(this.#real(path))),
      read: (path) => this.#whilePresent(() => inner.read(this.#real(path))),
      open: (path, mode) => this.#whilePresent(() => this.#openFile(this.#real(path), mode)),
      rename: (from, to) => this.#whilePresent(() => this.#rename(this.#real(from), this.#real(to))),
      remove: (path) => this.#whilePresent(() => this.#remove(this.#real(path))),
      syncDirectory: (path) => this.#whilePresent(() => inner.syncDirectory(this.#real(path))),
      lock: (path) => inner.lock(path),
      ...(freeBytes && { freeBytes: (path: string) => freeBytes.call(inner, this.#real(path)) }),
    };
  }

  /** Call it once the node has started, and `check` periodically from then on. */
  start(): void {
    this.#isWatching = true;
  }

  /** Updates `error`. A check that fails proves nothing, and so changes nothing. */
  async check(): Promise<void> {
    const missing = await this.findMissing();
    if (missing === null) {
      this.error = null;
      this.#releaseHeld();
    } else if (missing !== undefined && this.#wasMissing) this.error ??= new FilesGoneError(missing);
    this.#wasMissing = typeof missing === "string";
  }

  /** Returns the path of a segment that is missing now, null if all are there, and undefined if that is unknown. */
  async findMissing(): Promise<string | null | undefined> {
    let isKnown = true;
    for (const open of this.#open) {
      const { file, path } = open;
      if (!SEGMENT.test(basename(path))) continue;
      const isThere = await this.#probe.names(path, file).catch((error) => (isAbsence(error) ? false : undefined));
      // Compaction may have closed and removed the segment meanwhile.
      if (!this.#open.has(open)) continue;
      if (isThere === false) return path;
      if (isThere === undefined) isKnown = false;
    }
    return isKnown ? null : undefined;
  }

  /** From now on, an operation fails instead of waiting for the files. */
  close(): void {
    this.#isClosed = true;
    this.#releaseHeld();
  }

  #releaseHeld(): void {
    for (const release of this.#held.splice(0)) release();
  }

  async #whilePresent<T>(operation: () => Promise<T>): Promise<T> {
    if (!this.#isWatching) return operation();
    await this.#awaitFiles();
    for (;;) {
      try {
        return await operation();
      } catch (error) {
        if (!isAbsence(error) || !(await this.#awaitFiles())) throw error;
      }
    }
  }

  /** Resolves to whether it had to wait. @throws FilesGoneError if the node closes first */
  async #awaitFiles(): Promise<boolean> {
    for (let hasWaited = false; ; hasWaited = true) {
      const missing = this.error?.file ?? (await this.findMissing());
      if (typeof missing !== "string") return hasWaited;
      if (this.#isClosed) throw (this.error ??= new FilesGoneError(missing));
      await new Promise<void>((release) => this.#held.push(release));
    }
  }

  #real(path: string): string {
    const known = this.#realDirectories.get(path);
    if (known !== undefined) return known;
    const parent = dirname(path);
    const realParent = this.#realDirectories.get(parent) ?? parent;
    return realParent === parent ? path : joinPath(realParent, basename(path));
  }

  async #makeDirectory(path: string, isPrivate: boolean | undefined): Promise<void> {
    const target = this.#real(path);
    await this.#inner.makeDirectory(target, isPrivate);
    const real = await this.#probe.realPath?.(target).catch(() => undefined);
    if (real !== undefined) this.#realDirectories.set(path, real);
  }

  async #openFile(path: string, mode: Parameters<Disk["open"]>[1]): Promise<DiskFile> {
    const file = await this.#inner.open(path, mode);
    if (mode === "read") return file;
    const open: OpenFile = { file, path };
    this.#open.add(open);
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: (bytes, position) => file.write(bytes, position),
      ...(file.writeSynced && { writeSynced: file.writeSynced.bind(file) }),
      sync: () => file.sync(),
      truncate: (size) => file.truncate(size),
      close: () => {
        this.#open.delete(open);
        return file.close();
      },
    };
  }

  /** A new segment is open under a temporary name before it gets its own. */
  async #rename(from: string, to: string): Promise<void> {
    this.#forget(to);
    await this.#inner.rename(from, to);
    for (const open of this.#open) if (open.path === from) open.path = to;
  }

  #remove(path: string): Promise<void> {
    this.#forget(path);
    return this.#inner.remove(path);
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

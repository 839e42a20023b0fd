// The file operations on which the log and the snapshots are built: atomic creation, durable removal, and moving
// damaged files aside. A shortage, such as a full disk, becomes a DiskFullError, after which the caller can retry.

import type { Disk, DiskFile } from "../runtime/index.js";
import * as retrying from "../runtime/retrying-fs.js";
import { DiskFullError, isDiskFull, isOutOfFiles, type CorruptLogError } from "./errors.js";
import { parseNames, TEMPORARY } from "./file-names.js";

/** Large writes are split into chunks of this size, so that none blocks the event loop or the disk for long. */
export const CHUNK_BYTES = 1024 * 1024;
/**
 * A repair keeps a bad file as evidence, and puts one of these prefixes before its name. No release reads such files. A
 * node deletes only those with the prefixes `scrub` and `rebuild`, and only when it is short of space.
 */
export const KEPT_PREFIX = {
  /** The default, with which the other prefixes also begin. */
  any: "damaged-",
  /** For a segment that recovery found before a gap in the log, and that the snapshot covers. */
  leftover: "damaged-leftover-",
  /** For a file that failed a read, as during a scrub, which reads all files back to verify their checksums. */
  scrub: "damaged-scrub-",
  /** For a file of a replica that had diverged from the others, and was rebuilt from a copy. */
  rebuild: "damaged-rebuild-",
  /** For a directory with a copy of a log whose replay may have lost writes, which an old release can recover. */
  replay: "damaged-replay.",
} as const;

/** Crash-safe file operations in a data directory. */
export class Directory {
  readonly path: string;
  readonly disk: Disk;
  /**
   * The files that are still in use, but must be replaced and then moved aside. It maps each name to its `KEPT_PREFIX`.
   * A file is here either because its bytes are bad, or because it holds the state of a diverged replica.
   */
  readonly damaged = new Map<string, string>();
  /** The subset of `damaged` whose bytes are bad: a read has failed, or has found a wrong checksum. */
  readonly corrupt = new Set<string>();
  /**
   * The obsolete files that another program holds open. Windows cannot remove those, so `remove` has left them. It
   * is safe to leave them, because a crash during a compaction leaves the same files, and recovery handles that.
   */
  readonly held = new Set<string>();
  /** Called once for each damaged file. */
  onDamage: (error: CorruptLogError) => void = () => {};

  constructor(path: string, disk: Disk) {
    this.path = path;
    this.disk = disk;
  }

  pathOf(name: string): string {
    return `${this.path}/${name}`;
  }

  read(name: string): Promise<Uint8Array> {
    return this.disk.read(this.pathOf(name));
  }

  noteDamage(name: string, error: CorruptLogError): void {
    this.corrupt.add(name);
    if (this.damaged.has(name)) return;
    this.damaged.set(name, KEPT_PREFIX.scrub);
    this.onDamage(error);
  }

  /**
   * Removes obsolete files durably and in order, so a crash leaves only the later ones. A damaged file is only moved
   * aside, as evidence. It does not wait for a file that another program has open, but adds it to `held`.
   * @throws DiskFullError if some remain; retry later. Some file systems need space to remove a file.
   */
  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const mustWait = this.#followsHeldSegment(name);
      const isRemoved = mustWait ? false : await this.#tryToRemove(name);
      if (isRemoved) {
        this.held.delete(name);
      } else if (!name.endsWith(TEMPORARY)) {
        // Remember the file for a later attempt. A temporary file is left to the next start instead, because a new
        // file may have taken its name by the time of that attempt.
        this.held.add(name);
      }
    }
  }

  /** Like `remove`, for files that must be gone afterwards. It waits for a file that another program has open. */
  async removeNow(names: readonly string[]): Promise<void> {
    for (const name of names) await retrying.retry(() => this.#removeFile(name));
  }

  /** Segments are removed oldest first, because a start would take a gap between them for damage. */
  #followsHeldSegment(name: string): boolean {
    const [sequence] = parseNames([name]).segments;
    return sequence !== undefined && parseNames([...this.held]).segments.some((held) => held < sequence);
  }

  /** Returns false if another program has the file open. */
  async #tryToRemove(name: string): Promise<boolean> {
    try {
      await this.#removeFile(name);
      return true;
    } catch (error) {
      if (!retrying.isInUse(error)) throw error;
      return false;
    }
  }

  async #removeFile(name: string): Promise<void> {
    if (this.damaged.has(name)) {
      await this.moveAside([name], this.damaged.get(name));
    } else {
      await this.retryable(() => this.disk.remove(this.pathOf(name)).catch(throwUnlessAbsent));
      await this.syncNames();
    }
    this.damaged.delete(name);
    this.corrupt.delete(name);
  }

  /** Returns `base`, followed by `2-` and so on if an earlier repair has used that prefix for one of these names. */
  async damagedPrefixFor(names: readonly string[], base: string = KEPT_PREFIX.any): Promise<string> {
    const taken = new Set(await this.retryable(() => this.disk.list(this.path)));
    const isFree = (prefix: string): boolean => names.every((name) => !taken.has(prefix + name));
    let prefix = base;
    for (let number = 2; !isFree(prefix); number++) prefix = `${base}${number}-`;
    return prefix;
  }

  /** Gives damaged files names that no release reads, durably. @throws DiskFullError if some remain; retry later. */
  async moveAside(names: readonly string[], base?: string): Promise<void> {
    const prefix = await this.damagedPrefixFor(names, base);
    for (const name of names) {
      const to = this.pathOf(prefix + name);
      await this.retryable(() => this.disk.rename(this.pathOf(name), to).catch(throwUnlessAbsent));
    }
    await this.syncNames();
  }

  /**
   * Syncs the directory, which makes created, renamed and removed names durable. @throws DiskFullError; retry later.
   */
  async syncNames(): Promise<void> {
    // Only opening the directory can be retried. A failed fsync is fatal.
    await this.retryable(() => this.disk.syncDirectory(this.path), isOutOfFiles);
  }

  /**
   * Creates a file atomically: after a crash it is either complete or absent. Returns the open file.
   * @throws DiskFullError after removing the partial file. Any other error means that the disk failed.
   */
  async create(name: string, chunks: Iterable<Uint8Array>): Promise<DiskFile> {
    const file = await NewFile.begin(this, name);
    try {
      for (const chunk of coalesce(chunks)) await file.append(chunk);
      return await file.finish();
    } catch (error) {
      if (error instanceof DiskFullError) await file.abandon();
      throw error;
    }
  }

  /**
   * Runs a step once, and converts resource exhaustion into a DiskFullError, which tells the caller that it may retry.
   * The step must be safe to repeat.
   */
  async retryable<T>(step: () => Promise<T>, isShortage = isDiskFull): Promise<T> {
    try {
      return await step();
    } catch (error) {
      throw isShortage(error) ? new DiskFullError(this.path, error) : error;
    }
  }
}

function throwUnlessAbsent(error: unknown): void {
  if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
}

/** A file created atomically: it is written under a temporary name, synced, and then renamed. */
export class NewFile {
  readonly file: DiskFile;
  readonly #directory: Directory;
  readonly #name: string;
  readonly #path: string;
  readonly #temporary: string;
  #position = 0;
  #isRenamed = false;

  private constructor(directory: Directory, name: string, temporary: string, file: DiskFile) {
    this.#directory = directory;
    this.#name = name;
    this.#path = directory.pathOf(name);
    this.#temporary = temporary;
    this.file = file;
  }

  /** Opens the temporary file. `mark` distinguishes two files that have the same final name. @throws DiskFullError */
  static async begin(directory: Directory, name: string, mark = ""): Promise<NewFile> {
    const temporary = directory.pathOf(name + mark + TEMPORARY);
    const open = (): Promise<DiskFile> => directory.disk.open(temporary, "create");
    return new NewFile(directory, name, temporary, await directory.retryable(open));
  }

  /** Appends a chunk. @throws DiskFullError; the same chunk can be appended again. */
  async append(chunk: Uint8Array): Promise<void> {
    await this.#directory.retryable(() => writeAll(this.file, chunk, this.#position));
    this.#position += chunk.length;
  }

  /** Syncs and renames the file. @throws DiskFullError; retry later. Any other error means that the disk failed. */
  async finish(): Promise<DiskFile> {
    if (!this.#isRenamed) {
      await this.file.sync();
      await this.#directory.retryable(() => this.#directory.disk.rename(this.#temporary, this.#path));
      this.#isRenamed = true;

      // If the new file has replaced an obsolete one in `held`, that name must no longer be removed.
      this.#directory.held.delete(this.#name);
    }
    await this.#directory.syncNames();
    return this.file;
  }

  /** Closes and removes the temporary file. */
  async abandon(): Promise<void> {
    await this.file.close();
    try {
      await retrying.retry(() => this.#directory.disk.remove(this.#temporary));
    } catch (error) {
      // Either the temporary file was already renamed, or it cannot be removed now and the next start will do so.
      if (!isDiskFull(error) && !retrying.isInUse(error)) throwUnlessAbsent(error);
    }
  }
}

/** Writes all of `bytes` at `position`, continuing after short writes. */
export async function writeAll(file: Pick<DiskFile, "write">, bytes: Uint8Array, position: number): Promise<void> {
  let written = 0;
  while (written < bytes.length) {
    const isWhole = written === 0 && bytes.length <= CHUNK_BYTES;
    const chunk = isWhole ? bytes : bytes.subarray(written, written + CHUNK_BYTES);
    const count = await file.write(chunk, position + written);
    if (count <= 0) throw new Error(`the disk wrote ${count} of ${chunk.length} bytes`);
    written += count;
  }
}

/** Joins small chunks, because on Linux files are opened with O_DSYNC (node-disk.ts), so each write costs a sync. */
export function* coalesce(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  let waiting: Uint8Array[] = [];
  let bytes = 0;
  for (const chunk of chunks) {
    if (bytes + chunk.length > CHUNK_BYTES && bytes > 0) {
      yield Buffer.concat(waiting);
      waiting = [];
      bytes = 0;
    }
    waiting.push(chunk);
    bytes += chunk.length;
  }
  yield Buffer.concat(waiting);
}

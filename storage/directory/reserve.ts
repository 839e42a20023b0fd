// The reserve is a ballast file that holds disk space for the files beside it, also against other programs. Every write
// goes through `Reserve.disk`. When one finds no space, the file is shortened by just that much and the write is
// repeated, so that no other program gets much of the space. The logs may not take the part that the next snapshots
// need, because only a snapshot can free a log.
//
// For example, the disk is full, the reserve has 100 MB, and `logFloor` is 80 MB. An append of 1 MB fails, draws 1 MB
// from the reserve, and succeeds. After 20 MB of those, appends get the disk's error. The other 80 MB are left for a
// snapshot, and for the small log record that commits it.
//
// To draw is to shorten the reserve, and to fill is to grow it. A write's floor is the size that it must leave to the
// reserve.

import type { Disk, DiskFile } from "../../runtime/index.js";
import { DiskFullError, isDiskFull } from "../errors.js";

/**
 * The reserve's file name. It cannot clash with the directories of the node's groups beside it, because no group's name
 * begins with an underscore.
 */
const NAME = "_reserve";
const SEGMENT = /^wal-/;
/**
 * Matches the temporary file of a snapshot that this node takes itself, such as `snapshot-0042.data-3.tmp`. The counter
 * (`-3`) tells it from a snapshot that another node sends, which would be `snapshot-0042.data.tmp`.
 */
const OWN_SNAPSHOT = /^snapshot-.*-\d+\.tmp$/;
const CHUNK_BYTES = 256 << 10;
/** File systems free whole blocks, and a write may need some more for metadata. */
const MIN_DRAW_BYTES = 16 << 10;
/** If a change of a directory still fails after this many draws, it lacks something else than space, such as inodes. */
const MAX_DIRECTORY_DRAWS = 64;
/** Stands for the size of an operation that writes no data, but changes a directory. */
const DIRECTORY_CHANGE = 0;
/** The floor of a write that may use the whole reserve. */
const NO_FLOOR = (): number => 0;

export class Reserve {
  readonly directory: string;
  /** The disk for all other files. Its free space includes the reserve. */
  readonly disk: Disk;
  /** The size of the file. */
  bytes = 0;
  /** Returns the space that an append of `bytes` to the segment at `path` must leave for the next snapshots. */
  logFloor: (path: string, bytes: number) => number = () => 0;
  /** Returns the size beyond which a snapshot of this node gets nothing from the reserve. */
  maxSnapshotBytes: () => number = () => Infinity;
  /** Called when a write has found no space. */
  onShortage: () => void = () => {};
  onLogWrite: (bytes: number) => void = () => {};
  readonly #path: string;
  readonly #inner: Disk;
  #file: DiskFile | undefined;
  /** Incrementing this cancels each running `fill`, which would compete with a write for the free space. */
  #fillGeneration = 0;
  /** The bytes that this node's unfinished snapshots have written so far. The reserve need not hold that space too. */
  #unfinishedSnapshotBytes = 0;
  /**
   * The appends in flight that must leave space for a snapshot (`logFloor`), and the writes to other files that are
   * drawing. The two kinds exclude each other, or a log could take the space that was just drawn for a snapshot.
   */
  readonly #appends = new Set<Promise<number>>();
  readonly #drawingWrites = new Set<Promise<number>>();
  #isClosed = false;
  /** Serializes the operations on the file. */
  #lastOperation: Promise<unknown> = Promise.resolve();

  constructor(directory: string, inner: Disk) {
    this.directory = directory;
    this.#path = `${directory}/${NAME}`;
    this.#inner = inner;
    const { freeBytes } = inner;
    this.disk = {
      makeDirectory: (path, isPrivate) => this.#withRoom(() => inner.makeDirectory(path, isPrivate)),
      list: (path) => inner.list(path),
      read: (path) => inner.read(path),
      open: async (path, mode) => {
        const file = await this.#withRoom(() => inner.open(path, mode));
        return mode === "read" ? file : this.#wrapWithDraws(file, path, mode === "existing");
      },
      rename: (from, to) => this.#withRoom(() => inner.rename(from, to)),
      remove: (path) => this.#withRoom(() => inner.remove(path)),
      syncDirectory: (path) => inner.syncDirectory(path),
      lock: (path) => this.#withRoom(() => inner.lock(path)),
      ...(freeBytes && { freeBytes: async (path: string) => (await freeBytes.call(inner, path)) + this.bytes }),
    };
  }

  /** The space that the reserve and this node's unfinished snapshots take together. */
  get heldBytes(): number {
    return this.bytes + this.#unfinishedSnapshotBytes;
  }

  /** Finds the reserve of an earlier run. One that is missing or cannot be opened counts as empty. */
  load(): Promise<void> {
    return this.#enqueue(async () => {
      this.#file = await this.#inner.open(this.#path, "existing").catch(() => undefined);
      this.bytes = (await this.#file?.size().catch(() => 0)) ?? 0;
    });
  }

  /** Returns the free space beside the reserve, or undefined if the disk does not tell. */
  async freeBytes(): Promise<number | undefined> {
    return this.#inner.freeBytes?.(this.directory).catch(() => undefined);
  }

  /**
   * Grows the file to `bytes`, or until the disk is full or a write needs the space. @throws any other error of the
   * disk
   */
  async fill(bytes: number): Promise<void> {
    const generation = this.#fillGeneration;
    const shouldGrow = (): boolean => this.bytes < bytes && this.#fillGeneration === generation && !this.#isClosed;
    // Each step waits in the queue of file operations, so it tests again whether it is still wanted.
    const growIfStillWanted = async (): Promise<void> => {
      if (shouldGrow()) return this.#grow(bytes);
    };
    try {
      while (shouldGrow()) await this.#enqueue(growIfStillWanted);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
  }

  /** Shortens the file to `bytes`. @throws the disk's error */
  trim(bytes: number): Promise<void> {
    return this.#enqueue(() => this.#truncate(bytes));
  }

  /** The file stays, so that the node can start on a full disk. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#enqueue(async () => {
      await this.#file?.close();
      this.#file = undefined;
    });
  }

  async #grow(bytes: number): Promise<void> {
    this.#file ??= await this.#inner.open(this.#path, "create");
    this.bytes += await this.#file.write(filler().subarray(0, Math.ceil(bytes - this.bytes)), this.bytes);
    // Some file systems allocate blocks only when they write them back.
    await this.#file.sync();
  }

  async #truncate(bytes: number): Promise<void> {
    if (this.#file === undefined || bytes >= this.bytes) return;
    await this.#file.truncate(bytes);
    this.bytes = bytes;
    await this.#file.sync();
  }

  #enqueue<T>(step: () => Promise<T>): Promise<T> {
    const done = this.#lastOperation.then(step);
    this.#lastOperation = done.catch(() => {});
    return done;
  }

  /**
   * Runs `step`, and repeats it after a draw from the reserve while it finds no space. `floor` returns the size that
   * the reserve must keep. `bytes` is the size of the write. `drawCount` counts
   * the draws that this step has made so far.
   */
  #withRoom<T>(step: () => Promise<T>, floor = NO_FLOOR, bytes = DIRECTORY_CHANGE, drawCount = 0): Promise<T> {
    return step().catch(async (error: unknown) => {
      if (!lacksSpace(error)) throw error;
      this.#fillGeneration++;
      this.onShortage();
      if (bytes === DIRECTORY_CHANGE && drawCount === MAX_DIRECTORY_DRAWS) throw error;
      const hasDrawn = await this.#enqueue(() => this.#draw(floor(), bytes)).catch(() => false);
      if (!hasDrawn) throw error;
      return this.#withRoom(step, floor, bytes, drawCount + 1);
    });
  }

  async #draw(floor: number, wanted: number): Promise<boolean> {
    const bytes = Math.min(Math.max(wanted, MIN_DRAW_BYTES), this.bytes - floor);
    if (bytes <= 0 || this.#file === undefined) return false;
    await this.#truncate(this.bytes - bytes);
    // This stops the fills that began meanwhile. They would take the space back before the write gets it.
    this.#fillGeneration++;
    return true;
  }

  /** Wraps a file, so that its writes draw from the reserve when they find no space. */
  #wrapWithDraws(file: DiskFile, path: string, isExisting: boolean): DiskFile {
    const name = path.slice(path.lastIndexOf("/") + 1);
    const isSegment = SEGMENT.test(name);
    const isOwnSnapshot = OWN_SNAPSHOT.test(name);
    let isComplete = isExisting;

    // This file's share of `#unfinishedSnapshotBytes`, which is the sum over all unfinished snapshots.
    let share = 0;
    const setShare = (bytes: number): void => {
      this.#unfinishedSnapshotBytes += bytes - share;
      share = bytes;
    };

    /** Wraps either of the file's two write methods. */
    const withDraws =
      (write: DiskFile["write"]): DiskFile["write"] =>
      (bytes, position) => {
        const step = (): Promise<number> => write.call(file, bytes, position);
        // A segment that is still being created may use the whole reserve, because freeing a log needs a new segment.
        if (isSegment && isComplete) return this.#append(step, path, bytes.length);
        if (!isOwnSnapshot) return this.#writeOther(step, NO_FLOOR, bytes.length);

        setShare(position);
        return this.#writeOther(step, () => this.#snapshotFloor(position + bytes.length), bytes.length);
      };

    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: withDraws(file.write),
      ...(file.writeSynced && { writeSynced: withDraws(file.writeSynced) }),
      sync: () => {
        // A new file is synced once it is complete.
        isComplete = true;
        setShare(0);
        return file.sync();
      },
      truncate: (size) => file.truncate(size),
      close: () => {
        setShare(0);
        return file.close();
      },
    };
  }

  /** A snapshot may use the whole reserve, unless it has grown too large. It then gets nothing. */
  #snapshotFloor(snapshotBytes: number): number {
    return snapshotBytes > this.maxSnapshotBytes() ? Infinity : 0;
  }

  /** Runs a write that is no append to a log. It tries without the reserve first. */
  #writeOther(step: () => Promise<number>, floor: () => number, bytes: number): Promise<number> {
    return step().catch((error: unknown) => {
      if (!lacksSpace(error)) throw error;
      // Before drawing, wait for the appends in flight, which could take the space.
      const retried = Promise.allSettled(this.#appends).then(() => this.#withRoom(step, floor, bytes));
      return track(this.#drawingWrites, retried);
    });
  }

  /** Runs an append to a segment, which must leave the space that the next snapshots still need. */
  #append(step: () => Promise<number>, path: string, bytes: number): Promise<number> {
    const floor = (): number => Math.max(0, this.logFloor(path, bytes) - this.#unfinishedSnapshotBytes);
    const append = (): Promise<number> => this.#withRoom(step, floor, bytes);
    this.onLogWrite(bytes);
    if (floor() === 0) return append();
    return this.#refillAndAppend(append, floor);
  }

  /** Refills the reserve up to the floor before an append, so that the append cannot take that space. */
  #refillAndAppend(append: () => Promise<number>, floor: () => number): Promise<number> {
    // Wait until no other write is drawing. Another may begin during the wait, so test again after it.
    if (this.#drawingWrites.size > 0) {
      return Promise.allSettled(this.#drawingWrites).then(() => this.#refillAndAppend(append, floor));
    }

    // An error of the refill is no error of the log, so the append goes ahead either way.
    const appended = this.fill(floor()).then(append, append);
    return track(this.#appends, appended);
  }
}

/** Keeps a write in `writes` until it has settled. */
function track(writes: Set<Promise<number>>, write: Promise<number>): Promise<number> {
  const tracked: Promise<number> = write.finally(() => writes.delete(tracked));
  writes.add(tracked);
  return tracked;
}

/** `Disk.lock` wraps the system's error in a DiskFullError, and the other methods throw it as it is. */
function lacksSpace(error: unknown): boolean {
  const { code } = (error instanceof DiskFullError ? error.cause : error) as NodeJS.ErrnoException;
  return code === "ENOSPC" || code === "EDQUOT";
}

let noise: Uint8Array | undefined;

/** Returns a chunk of xorshift noise, because zeros take no space on a file system that compresses. */
function filler(): Uint8Array {
  if (noise !== undefined) return noise;
  const words = new Int32Array(CHUNK_BYTES / Int32Array.BYTES_PER_ELEMENT);
  for (let i = 0, x = 1; i < words.length; i++) {
    x ^= x << 13;
    x ^= x >>> 17;
    x ^= x << 5;
    words[i] = x;
  }
  noise = new Uint8Array(words.buffer);
  return noise;
}

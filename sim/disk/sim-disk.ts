import {
  checkOptions,
  DirectoryLockedError,
  forkRandom,
  Internal,
  InvalidArgumentError,
  type Disk,
  type DiskFile,
  type DiskLock,
  type FileProbe,
  type Random,
  type Runtime,
} from "../../runtime/index.js";
import { Pipe } from "../net/index.js";
import { Inode } from "./file.js";
import type { DiskOperation, SimDiskFaults, SimDiskOptions } from "./options.js";
import { loseContent } from "./power-loss.js";

export type { DiskOperation, SimDiskFaults, SimDiskOptions };

/** The entries of a directory: its files by name. */
type Names = Map<string, Inode>;
type NameChange = (names: Names) => void;

/** `seen` has the entries that a process sees, and `pending` the unsynced changes that lead there from `durable`. */
interface SimDirectory {
  durable: Names;
  seen: Names;
  pending: NameChange[];
}

/** A file's `writeSynced` writes and syncs in one operation. It may leave this many zeros after the end of its data. */
const PADDING_BYTES = 64;

/** The kind of the operations on metadata, such as `rename`, `size` and `close`. */
const METADATA: DiskOperation = "names";

/**
 * The disk of one simulated machine. A write is visible immediately and durable after a sync. A directory entry is
 * durable after a sync of its directory.
 *
 * On power loss, each unsynced change is dropped (30 %), kept (30 %), torn after a prefix (25 %), or only extends the
 * file with zeros (15 %). The changes are independent, so a later one may survive without an earlier one. A directory
 * keeps none, some or all of its unsynced changes. Operations in flight never complete, because their process is dead.
 */
export class SimDisk {
  readonly faults: SimDiskFaults = { capacityBytes: Infinity, syncErrorRate: 0, writeErrorRate: 0, shortWriteRate: 0 };
  readonly #runtime: Runtime;
  readonly #random: Random;
  readonly #latency: (operation: DiskOperation) => number;
  readonly #gate: (complete: () => void) => void;
  readonly #blockBytes: number;
  /** Shares the disk's bandwidth among the reads and writes in flight. */
  readonly #pipe: Pipe;
  readonly #offersWriteSynced: boolean;
  readonly #directories = new Map<string, SimDirectory>();
  readonly #inodes = new WeakMap<DiskFile, Inode>();
  readonly #locked = new Set<string>();
  /**
   * Counts power losses and process crashes. A boot is the time between two of them. Operations of an earlier boot have
   * no effect and never complete.
   */
  #boot = 0;
  #operations = 0;
  /** The value of `#operations` at which `#crash` runs, as planned by `haltAfter`. Infinity means never. */
  #crashAtOperation = Infinity;
  #crash: () => void = () => {};

  constructor(runtime: Runtime, options: SimDiskOptions = {}) {
    checkOptions("SimDisk", options, ["latencyMs", "latency", "blockBytes", "bytesPerMs", "writesSynced", "gate"]);
    const { latencyMs = [0, 0], blockBytes = 4096 } = options;
    const [minMs, maxMs] = latencyMs;
    if (!(minMs >= 0 && maxMs >= minMs)) {
      throw new InvalidArgumentError(`latencyMs must be a pair of milliseconds in order, not ${latencyMs.join(", ")}`);
    }
    if (!(blockBytes >= 1)) throw new InvalidArgumentError(`blockBytes must be at least 1, not ${blockBytes}`);

    this.#runtime = runtime;
    this.#random = forkRandom(runtime.random, "disk");
    this.#latency = options.latency ?? (() => (maxMs > 0 ? minMs + this.#random.next() * (maxMs - minMs) : 0));
    this.#gate = options.gate ?? ((complete) => complete());
    this.#blockBytes = blockBytes;
    this.#pipe = new Pipe(runtime.clock, options.bytesPerMs);
    this.#offersWriteSynced = options.writesSynced ?? false;
  }

  /** The number of operations so far. */
  get operations(): number {
    return this.#operations;
  }

  /**
   * Plans the end of the current boot: cuts the power or kills the process during the `count`-th operation from now,
   * and calls `then` afterwards.
   */
  haltAfter(count: number, how: "losePower" | "killProcess", then: () => void): void {
    const crash = (): void => {
      this[how]();
      then();
    };
    this.#crashAtOperation = this.#operations + count;
    this.#crash = crash;
  }

  /** Simulates a power loss, and decides which unsynced changes the next process will find. */
  losePower(): void {
    this.killProcess();
    const inodes = new Set<Inode>();
    for (const directory of this.#directories.values()) {
      this.#loseUnsyncedNames(directory);
      for (const inode of directory.durable.values()) inodes.add(inode);
    }
    for (const inode of inodes) loseContent(inode, this.#blockBytes, this.#random);
  }

  /** Simulates a process crash without a power loss. All writes stay visible, whether or not they were synced. */
  killProcess(): void {
    this.#boot++;
    this.#crashAtOperation = Infinity;
    this.#locked.clear();
    this.#pipe.clear();
  }

  /** Returns the names in a directory, or an empty array if the directory does not exist. */
  names(directory: string): string[] {
    return [...(this.#directories.get(withSlashes(directory))?.seen.keys() ?? [])];
  }

  /** Durably removes the file or the directory tree at the path `given`, as an operator might do by accident. */
  lose(given: string): void {
    const path = withSlashes(given);
    for (const name of [...this.#directories.keys()]) {
      if (name === path || name.startsWith(`${path}/`)) this.#directories.delete(name);
    }

    const slash = path.lastIndexOf("/");
    const parent = this.#directories.get(path.slice(0, slash));
    if (parent === undefined) return;
    // A pending directory change must not bring the entry back.
    parent.seen.delete(path.slice(slash + 1));
    parent.durable = new Map(parent.seen);
    parent.pending = [];
  }

  /**
   * @internal Renames a directory tree. Returns a function that moves it back, which replaces anything that has been
   * created at `path` meanwhile.
   */
  moveAway(path: string): () => void {
    const moved = [...this.#directories].filter(([name]) => name === path || name.startsWith(`${path}/`));
    this.lose(path);
    for (const [name, directory] of moved) this.#directories.set(`/moved${name}`, directory);
    return () => {
      for (const each of [path, `/moved${path}`]) this.lose(each);
      for (const [name, directory] of moved) this.#directories.set(name, directory);
    };
  }

  /** Corrupts a file by flipping one stored bit. */
  flipBit(path: string, position: number, bit: number): void {
    const inode = this.#inode(path);
    inode.durable.flipBit(position, bit);
    inode.seen.flipBit(position, bit);
  }

  /** Corrupts a file by replacing stored bytes, as a stale block or a misdirected write does. */
  overwrite(path: string, position: number, bytes: Uint8Array): void {
    const { durable, seen } = this.#inode(path);
    for (const content of [durable, seen]) if (position + bytes.length <= content.size) content.write(bytes, position);
  }

  /** Makes every read of a file that includes this position fail with EIO. */
  loseSector(path: string, position: number): void {
    this.#inode(path).lostSector = position;
  }

  hasLostSector(path: string): boolean {
    return this.#inode(path).lostSector >= 0;
  }

  /** @internal Returns a token that a file keeps when it is renamed, and that no other file has. */
  inodeOf(path: string): object {
    return this.#inode(path);
  }

  /** Returns a copy of a file without a disk operation: as a process would see it, or only as far as it is durable. */
  peek(path: string, view: "seen" | "durable" = "seen"): Uint8Array {
    return this.#inode(path)[view].copy();
  }

  /** Returns the disk for a process that is starting. The handle stops working after a power loss or a kill. */
  mount(): Disk {
    const boot = this.#boot;
    const onMetadata = <T>(begin: () => T): Promise<T> => this.#operation(boot, METADATA, begin);
    const disk: Disk = {
      makeDirectory: (path) => onMetadata(() => this.#makeDirectory(withSlashes(path))),
      list: (directory) => onMetadata(() => this.#list(withSlashes(directory))),
      read: (path) =>
        this.#operation(boot, "read", () => read(this.#inode(path)), /* onComplete */ undefined, bytesRead),
      open: (path, mode) => onMetadata(() => this.#open(path, mode, boot)),
      rename: (from, to) => onMetadata(() => this.#rename(from, to)),
      remove: (path) => onMetadata(() => this.#remove(path)),
      syncDirectory: (path) => this.#syncDirectory(path, boot),
      freeBytes: () => Promise.resolve(Math.max(0, this.faults.capacityBytes - this.usedBytes)),
      lock: (directory) => onMetadata(() => this.#lock(withSlashes(directory), boot)),
    };

    // Storage finds this hidden property on the disk, and uses it to check that a path still leads to an open file.
    const leadsTo = async (path: string, file: DiskFile): Promise<boolean> =>
      this.#inode(path) === this.#inodes.get(file);
    const probe: FileProbe = { disk, names: leadsTo };
    return Object.defineProperty(disk, Internal.probe, { value: probe });
  }

  // ---- directories --------------------------------------------------------------------------------------------------

  #makeDirectory(path: string): void {
    if (path === "" || this.#directories.has(path)) return;
    this.#directories.set(path, { durable: new Map(), seen: new Map(), pending: [] });
    this.#makeDirectory(path.slice(0, Math.max(0, path.lastIndexOf("/"))));
  }

  #list(path: string): string[] {
    const within = `${path}/`;
    const inner = [...this.#directories.keys()].filter((each) => each.startsWith(within));
    const names = inner.map((each) => each.slice(within.length)).filter((name) => !name.includes("/"));
    return [...this.#directory(path).seen.keys(), ...names];
  }

  #open(path: string, mode: "create" | "existing" | "read", boot: number): DiskFile {
    if (mode === "create") {
      const [directory, name] = this.#split(path);
      const inode = new Inode();
      changeNames(directory, (names) => names.set(name, inode));
    }
    const file = this.#file(this.#inode(path), boot);
    this.#inodes.set(file, this.#inode(path));
    return file;
  }

  /**
   * A rename within a directory is atomic. A move to another directory is one change in each, so until both are synced,
   * a power loss may leave the file in both or in neither.
   */
  #rename(from: string, to: string): void {
    const inode = this.#inode(from);
    const [directory, name] = this.#split(from);
    const [newDirectory, newName] = this.#split(to);
    if (newDirectory === directory) {
      changeNames(directory, (names) => {
        names.delete(name);
        names.set(newName, inode);
      });
    } else {
      changeNames(directory, (names) => names.delete(name));
      changeNames(newDirectory, (names) => names.set(newName, inode));
    }
  }

  #remove(path: string): void {
    // The lookup throws ENOENT if the file does not exist.
    this.#inode(path);
    const [directory, name] = this.#split(path);
    changeNames(directory, (names) => names.delete(name));
  }

  #syncDirectory(path: string, boot: number): Promise<void> {
    let directory: SimDirectory;
    let count: number;
    return this.#operation(
      boot,
      "sync",
      () => {
        directory = this.#directory(path);
        count = directory.pending.length;
      },
      () => {
        for (const change of directory.pending.splice(0, count)) change(directory.durable);
      },
    );
  }

  #lock(directory: string, boot: number): DiskLock {
    if (this.#locked.has(directory)) throw new DirectoryLockedError(directory, boot);
    this.#locked.add(directory);
    return {
      release: async () => {
        if (boot === this.#boot) this.#locked.delete(directory);
      },
    };
  }

  #directory(path: string): SimDirectory {
    const directory = this.#directories.get(withSlashes(path));
    if (directory === undefined) throw fault("ENOENT", `no such directory, ${path}`);
    return directory;
  }

  #split(path: string): [directory: SimDirectory, name: string] {
    const slash = withSlashes(path).lastIndexOf("/");
    return [this.#directory(path.slice(0, slash)), path.slice(slash + 1)];
  }

  #inode(path: string): Inode {
    const [directory, name] = this.#split(path);
    const inode = directory.seen.get(name);
    if (inode === undefined) throw fault("ENOENT", `no such file, ${path}`);
    return inode;
  }

  // ---- files --------------------------------------------------------------------------------------------------------

  #file(inode: Inode, boot: number): DiskFile {
    return {
      size: () => this.#operation(boot, METADATA, () => inode.seen.size),
      read: (position, length) => {
        const begin = (): Uint8Array => read(inode, position, position + length);
        return this.#operation(boot, "read", begin, /* onComplete */ undefined, bytesRead);
      },
      write: (bytes, position) =>
        this.#operation(
          boot,
          "write",
          () => this.#write(inode, bytes, position),
          /* onComplete */ undefined,
          bytesWritten,
        ),
      ...(this.#offersWriteSynced && {
        writeSynced: (bytes: Uint8Array, position: number) => this.#writeAndSync(inode, bytes, position, boot),
      }),
      sync: () => this.#sync(inode, boot),
      truncate: (size) => this.#operation(boot, "write", () => inode.change({ kind: "truncate", size })),
      close: () => this.#operation(boot, METADATA, () => {}),
    };
  }

  #write(inode: Inode, bytes: Uint8Array, position: number): number {
    const { capacityBytes, shortWriteRate, writeErrorRate } = this.faults;
    if (writeErrorRate > 0 && this.#random.next() < writeErrorRate) throw fault("EIO", "i/o error, write");

    let count = bytes.length;
    if (capacityBytes < Infinity) {
      // Overwriting the rest of the file takes no new space.
      const overwritableBytes = Math.max(0, inode.seen.size - position);
      const writableBytes = capacityBytes - this.usedBytes + overwritableBytes;
      if (writableBytes <= 0) throw fault("ENOSPC", "no space left on device, write");
      count = Math.min(count, writableBytes);
    }
    if (shortWriteRate > 0 && this.#random.next() < shortWriteRate) count = this.#random.int(1, count);

    inode.change({ kind: "write", position, bytes: new Uint8Array(bytes.subarray(0, count)) });
    return count;
  }

  /** Writes and syncs in a single device operation: the data is durable on completion. */
  #writeAndSync(inode: Inode, bytes: Uint8Array, position: number, boot: number): Promise<number> {
    let settle: () => void;
    return this.#operation(
      boot,
      "sync",
      () => {
        const written = this.#write(inode, bytes, position);
        settle = this.#prepareSync(inode);
        this.#padWithZeros(inode, position + written);
        return written;
      },
      () => settle(),
      bytesWritten,
    );
  }

  /**
   * Adds zeros after a synced write that ends the file, as a real disk may. A disk of limited capacity adds none, so
   * padding never uses up its space.
   */
  #padWithZeros(inode: Inode, end: number): void {
    const mayPad = end === inode.seen.size && this.faults.capacityBytes === Infinity;
    if (mayPad) inode.change({ kind: "truncate", size: end + PADDING_BYTES });
  }

  /** @internal The size of all files. */
  get usedBytes(): number {
    let bytes = 0;
    for (const { seen } of this.#directories.values()) for (const inode of seen.values()) bytes += inode.seen.size;
    return bytes;
  }

  /** Data that was written before the sync began is durable when it completes. */
  #sync(inode: Inode, boot: number): Promise<void> {
    let settle: () => void;
    return this.#operation(
      boot,
      "sync",
      () => {
        settle = this.#prepareSync(inode);
      },
      () => settle(),
    );
  }

  /** Decides now which changes a sync covers and whether it fails. Returns the function that completes the sync. */
  #prepareSync(inode: Inode): () => void {
    const count = inode.pending.length;
    const fails = this.faults.syncErrorRate > 0 && this.#random.next() < this.faults.syncErrorRate;
    return () => {
      if (!fails) return inode.settle(count);
      // The kernel reports the error once and marks the pages clean: they stay readable, but no later sync writes them.
      const abandoned = inode.pending.splice(0, count);
      for (const change of abandoned) {
        const hasReachedDisk = this.#random.next() < 0.5;
        if (hasReachedDisk) inode.durable.apply(change);
      }
      throw fault("EIO", "i/o error, fdatasync");
    };
  }

  // ---- time and power -----------------------------------------------------------------------------------------------

  /**
   * Runs a disk operation. `begin` takes effect immediately, and `onComplete` after the operation's latency, unless
   * power was lost. `bytesOf` returns the size of its result; these bytes share the bandwidth with those of other
   * operations.
   */
  #operation<T>(
    boot: number,
    operation: DiskOperation,
    begin: () => T,
    onComplete?: () => void,
    bytesOf?: (result: T) => number,
  ): Promise<T> {
    if (boot !== this.#boot) return never();
    this.#operations++;
    let result: T;
    try {
      result = begin();
    } catch (error) {
      return Promise.reject(error);
    }
    if (this.#operations >= this.#crashAtOperation) this.#crash();

    // The operation's bytes pass through the pipe first, and then its latency elapses.
    const ms = this.#latency(operation);
    return new Promise((resolve, reject) => {
      const complete = (): void => {
        if (boot !== this.#boot) return;
        try {
          onComplete?.();
        } catch (error) {
          return this.#gate(() => reject(error));
        }
        this.#gate(() => resolve(result));
      };
      const wait = (): void => {
        if (ms > 0) {
          this.#runtime.clock.setTimeout(complete, ms);
        } else {
          complete();
        }
      };
      if (bytesOf === undefined) {
        wait();
      } else {
        this.#pipe.send(bytesOf(result), wait);
      }
    });
  }

  /** Keeps none, all, or a random prefix of a directory's unsynced changes, each with a chance of one third. */
  #loseUnsyncedNames(directory: SimDirectory): void {
    const { pending, durable } = directory;
    const roll = this.#random.next();
    let count = 0;
    if (roll >= 2 / 3) {
      count = this.#random.int(0, pending.length);
    } else if (roll >= 1 / 3) {
      count = pending.length;
    }
    for (const change of pending.slice(0, count)) change(durable);
    directory.pending = [];
    directory.seen = new Map(durable);
  }
}

/** A backslash separates names too, so that a program may join its paths as its host does. */
const withSlashes = (path: string): string => path.replaceAll("\\", "/");
const bytesWritten = (bytes: number): number => bytes;
const bytesRead = (content: Uint8Array): number => content.length;

function read({ lostSector, seen }: Inode, from = 0, to = seen.size): Uint8Array {
  if (lostSector >= from && lostSector < to) throw fault("EIO", "i/o error, read");
  return seen.copy(from, to);
}

function changeNames(directory: SimDirectory, change: NameChange): void {
  change(directory.seen);
  directory.pending.push(change);
}

/**
 * The result of a dead process's operation. Each call creates a new promise, so that its waiters can be
 * garbage-collected.
 */
function never(): Promise<never> {
  return new Promise(() => {});
}

function fault(code: string, what: string): Error {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}

// The interfaces through which storage reaches a file system, real or simulated, and the error for a data directory
// that is locked.

import { KvraftError } from "./errors.js";

/**
 * The subset of a file system that durable storage needs. It is defined in the lowest layer, like Clock and Random, so
 * that storage runs unchanged on the real and the simulated disk without depending on either. Errors have Node's codes,
 * such as ENOSPC and EIO.
 */
export interface Disk {
  /**
   * Durably creates the directory and any missing parents. If `isPrivate` is true, only the owner may access the
   * directory, even if it already existed.
   */
  makeDirectory(path: string, isPrivate?: boolean): Promise<void>;
  /** Returns the names in a directory, in no particular order. */
  list(directory: string): Promise<string[]>;
  /** Returns the whole content of a file. */
  read(path: string): Promise<Uint8Array>;
  /**
   * Opens a file. `create` makes a new, empty file and replaces what was there. `existing` opens a file that must
   * already exist, for reading and writing. `read` opens an existing file for reading only.
   */
  open(path: string, mode: "create" | "existing" | "read"): Promise<DiskFile>;
  /** Renames `from` to `to`, replacing any existing file. The change is durable after `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file. The change is durable after `syncDirectory`. */
  remove(path: string): Promise<void>;
  /** Makes the creation, renaming and removal of files in this directory durable (fsync of the directory). */
  syncDirectory(path: string): Promise<void>;
  /** Optional. Returns how many more bytes this process can store in the file system of an existing directory. */
  freeBytes?(directory: string): Promise<number>;
  /**
   * Locks a directory exclusively. The lock is released if the process dies.
   * @throws DirectoryLockedError if a running process holds the lock.
   */
  lock(directory: string): Promise<DiskLock>;
}

/** An open file of a `Disk`, which is read and written at explicit positions. */
export interface DiskFile {
  size(): Promise<number>;
  /**
   * Reads `length` bytes at `position`, or fewer at the end of the file. It also works after the file has been
   * unlinked.
   */
  read(position: number, length: number): Promise<Uint8Array>;
  /**
   * Writes at `position` and returns the number of bytes written, which may be short. They are durable after `sync`.
   * The caller may overwrite `bytes` once the write has resolved.
   */
  write(bytes: Uint8Array, position: number): Promise<number>;
  /** Optional. Like `write`, but the written bytes are durable when it resolves, in a single system call. */
  writeSynced?(bytes: Uint8Array, position: number): Promise<number>;
  /**
   * Makes the content and size durable. After an error the state of the file is unknown, so never retry (fsyncgate).
   */
  sync(): Promise<void>;
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * Lets a running node check that its files are still there. Only kvraft's own disks have one, in a property whose key
 * is the symbol `Internal.probe` (internal-keys.ts).
 */
export interface FileProbe {
  /** The disk whose paths the probe understands. */
  readonly disk: Disk;
  /** Resolves the symbolic links in the path of a directory. */
  realPath?(directory: string): Promise<string>;
  /** Whether `path` still names the open `file`. If the path is gone, it may also reject with ENOENT. */
  names(path: string, file: DiskFile): Promise<boolean>;
  readonly inspector?: FileInspector;
}

/** Shows what other processes have done to the files of the real file system. */
export interface FileInspector {
  /** Resolves to null if the file is missing. */
  stamp(path: string): Promise<FileStamp | null>;
  /** Returns the name of a lock's file. */
  nameOf(lock: DiskLock): string;
  /**
   * This process preallocates some files, so it knows how long they must be. Returns whether such an open file still
   * has that length, and true for any other file. Call it between writes.
   */
  hasPreallocatedLength(file: DiskFile): Promise<boolean>;
}

export interface FileStamp {
  readonly size: number;
  readonly isSocket: boolean;
  /** Changes when the file is written or replaced. */
  readonly version: string;
}

/** An exclusive lock on a data directory, which is held until `release` is called. */
export interface DiskLock {
  release(): Promise<void>;
}

const SHARED_STORE_DOCS = "kvraft/docs/use/node.md#hot-reloading-and-build-workers";

/** Another process, or another part of this one, owns the directory. Code `DIRECTORY_LOCKED`. */
export class DirectoryLockedError extends KvraftError {
  static override kvraftName = "DirectoryLockedError";
  readonly directory: string;
  /** The id of the process that holds the lock. */
  readonly pid: number;

  constructor(directory: string, pid: number, isThisProcess = false) {
    super(
      "DIRECTORY_LOCKED",
      isThisProcess
        ? `the data directory ${directory} is already open in this process; close that store first ` +
            `(if hot reloading runs your module again, pass shared: true to every openStore; see ${SHARED_STORE_DOCS})`
        : `the data directory ${directory} is in use by process ${pid}; stop that process, or use another directory ` +
            `(to use one store from several processes, pass shared: true to openStore in all of them; see ${SHARED_STORE_DOCS}); ` +
            "never delete the lock file, because two writers destroy the data, and a lock ends with its process",
    );
    this.directory = directory;
    this.pid = pid;
  }
}

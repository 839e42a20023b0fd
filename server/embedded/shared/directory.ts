// The data directory of a store that several processes share. The owner holds the directory's lock and runs the node.
// It writes an announcement there, from which the guests learn its socket.

import { existsSync } from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join, resolve } from "node:path";

import type { Disk, DiskLock } from "../../../runtime/index.js";
import {
  DiskFullError,
  FilesGoneError,
  inheritOwner,
  nodeDisk,
  realDiskFor,
  Reserve,
  writeAll,
} from "../../../storage/index.js";
import { FILE, makeDirectory, read, type StoredContent } from "../../node/identity/identity-file.js";
import { failedStoreError } from "../store-node.js";

/** The owner publishes this to the other processes, in a file that only its user can read. */
export interface Announcement extends OwnerFacts {
  /** The name of its socket, which no other owner uses. */
  readonly socket: string;
  /** A guest proves with this that it may read the directory, because a named pipe has no file mode. */
  readonly secret: string;
}

export interface OwnerFacts {
  readonly pid: number;
  /** The random id that the store got when its directory was created. It is kept in node.json. */
  readonly incarnation: string;
  /** Whether the owner is a `kvraft` command, and not an application. */
  readonly isCommand: boolean;
  /** Whether the owner is a worker thread of its process. A file from before release 0.10.0 lacks it. */
  readonly isWorker?: boolean;
  readonly heapBytes: number;
  readonly limits: Readonly<Record<string, string>>;
}

/** Matches an owner's socket, "lock-<pid>-<random>.sock.rpc", and its announcement, whose name adds ".json". */
const OWNER_FILE_NAME = /^lock-\d+-[0-9a-f]{12}\.sock\.rpc/;
const ANNOUNCEMENT_SUFFIX = ".json";

/** The directory of a shared store's node. */
export class SharedDirectory {
  readonly dataDir: string;
  readonly path: string;
  /** The incarnation of the store that this process has opened. It never goes on with another one. */
  incarnation: string | undefined;

  private constructor(dataDir: string) {
    this.dataDir = dataDir;
    this.path = join(dataDir, "node-1");
  }

  /** Creates the directory if it is missing. @throws ConfigError, DiskFullError */
  static async open(dataDir: string, isCommand: boolean): Promise<SharedDirectory> {
    const path = resolve(dataDir, "node-1");
    // Walk up from `path`, and collect the directories that have to be created, the outermost first.
    const missing: string[] = [];
    for (let each = path; !existsSync(each) && each !== dirname(each); each = dirname(each)) missing.unshift(each);
    await makeDirectory(path, nodeDisk);

    // If this process is root, it gives new directories to the user who owns their parent, so that this user can still
    // open the store. A `kvraft` command does so for all of them. An application does so only for the innermost,
    // node-1, so a dataDir that it creates stays root's.
    const inheriting = isCommand ? missing : missing.slice(-1);
    inheriting.forEach(inheritOwner);

    // Keep the real path, because a symbolic link or the working directory may change while the store is open.
    return new SharedDirectory(await fs.realpath(dirname(path)));
  }

  /**
   * The disk for the store's files. If root opens another user's store, this disk refuses files that are symbolic
   * links. Otherwise that user could replace the log with a link, and so make root overwrite any file.
   */
  get disk(): Disk {
    return realDiskFor(this.path, { noFollow: true });
  }

  /** Returns the content of node.json, or null. @throws ConfigError if this user may not read it */
  identity(): Promise<StoredContent | null> {
    return read(this.path, nodeDisk);
  }

  /** Returns the error for calls if the store that this process has opened is no longer in the directory. */
  async goneError(): Promise<Error | undefined> {
    const opened = this.incarnation;
    if (opened === undefined) return undefined;
    const stored = await this.identity();
    if (stored?.incarnation === opened) return undefined;

    const cause = new FilesGoneError(join(this.path, FILE), "put the directory back, or open the store again");
    return failedStoreError(cause);
  }

  /**
   * Takes the lock that elects the owner. If the disk is full, it gets the space from the reserve, a file that the node
   * has preallocated for such emergencies. @throws DirectoryLockedError
   */
  async lock(): Promise<DiskLock> {
    try {
      return await nodeDisk.lock(this.path);
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      const reserve = new Reserve(this.path, this.disk);
      await reserve.load();
      return reserve.disk.lock(this.path).finally(() => reserve.close().catch(() => {}));
    }
  }

  /** Returns the announcement of the last owner, which may have died since. */
  async announcement(): Promise<Announcement | undefined> {
    try {
      const name = (await this.filesOfOwners()).find((each) => each.endsWith(ANNOUNCEMENT_SUFFIX));
      if (name === undefined) return undefined;
      return JSON.parse(await fs.readFile(join(this.path, name), "utf8")) as Announcement;
    } catch {
      // The owner is writing the file, or has just removed it.
      return undefined;
    }
  }

  async announce(owner: Announcement, disk: Disk): Promise<void> {
    const file = await disk.open(join(this.path, owner.socket + ANNOUNCEMENT_SUFFIX), "create");
    await writeAll(file, Buffer.from(JSON.stringify(owner)), 0).finally(() => file.close());
  }

  withdraw({ socket }: Announcement): Promise<void> {
    return this.remove([socket + ANNOUNCEMENT_SUFFIX, socket]);
  }

  /** Returns the names of the sockets and announcements of owners. */
  async filesOfOwners(): Promise<string[]> {
    return (await fs.readdir(this.path)).filter((name) => OWNER_FILE_NAME.test(name));
  }

  async remove(names: readonly string[]): Promise<void> {
    await Promise.allSettled(names.map((name) => fs.unlink(join(this.path, name))));
  }
}

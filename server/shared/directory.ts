// The data directory of a store that several processes share. The owner holds the directory's lock and runs the node.
// It writes an announcement there, from which the guests learn its socket.

import { existsSync } from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join, resolve } from "node:path";

import type { Disk, DiskLock } from "../../runtime/index.js";
import {
  DiskFullError,
  FilesGoneError,
  inheritOwner,
  nodeDisk,
  realDiskFor,
  Reserve,
  writeAll,
} from "../../storage/index.js";
import { FILE, makeDirectory, read, type StoredContent } from "../identity/identity-file.js";
import { errorOfFailed } from "../store-node.js";

/** The owner publishes this to the other processes, in a file that only its user can read. */
export interface Announcement extends OwnerFacts {
  /** The name of its socket, which no other owner uses. */
  readonly socket: string;
  /** A guest proves with this that it may read the directory, because a named pipe has no file mode. */
  readonly secret: string;
}

export interface OwnerFacts {
  readonly pid: number;
  /** The incarnation in node.json. */
  readonly incarnation: string;
  /** Whether the owner is a `kvraft` command, and not an application. */
  readonly isCommand: boolean;
  /** Whether the owner is a worker thread of its process. Releases up to 0.9.0 omit it. */
  readonly isWorker?: boolean;
  readonly heapBytes: number;
  readonly limits: Readonly<Record<string, string>>;
}

const OF_OWNER = /^lock-\d+-[0-9a-f]{12}\.sock\.rpc/;
const SUFFIX = ".json";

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
    const missing: string[] = [];
    for (let each = path; !existsSync(each) && each !== dirname(each); each = dirname(each)) missing.unshift(each);
    await makeDirectory(path, nodeDisk);
    // Under root, a new directory gets the owner of its parent. But if an application creates the dataDir itself, that
    // directory stays root's.
    (isCommand ? missing : missing.slice(-1)).forEach(inheritOwner);
    // A deployment may point a symbolic link elsewhere, and the process may change its working directory.
    return new SharedDirectory(await fs.realpath(dirname(path)));
  }

  /**
   * The disk for the store's files. The directory's user must not be able to redirect root's writes to another file.
   */
  get disk(): Disk {
    // In another user's shared store, root refuses a log or snapshot that is a symbolic link.
    return realDiskFor(this.path, { noFollow: true });
  }

  /** Returns the content of node.json, or null. @throws ConfigError if this user may not read it */
  identity(): Promise<StoredContent | null> {
    return read(this.path, nodeDisk);
  }

  /** Returns the error for calls if the store that this process has opened is no longer in the directory. */
  async goneError(): Promise<Error | undefined> {
    if (this.incarnation === undefined || this.incarnation === (await this.identity())?.incarnation) return undefined;
    const cause = new FilesGoneError(join(this.path, FILE), "put the directory back, or open the store again");
    return errorOfFailed(cause);
  }

  /** Takes the lock that elects the owner. On a full disk it draws on the reserve. @throws DirectoryLockedError */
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
      const name = (await this.filesOfOwners()).find((each) => each.endsWith(SUFFIX));
      if (name === undefined) return undefined;
      return JSON.parse(await fs.readFile(join(this.path, name), "utf8")) as Announcement;
    } catch {
      // The owner is writing the file, or has just removed it.
      return undefined;
    }
  }

  async announce(owner: Announcement, disk: Disk): Promise<void> {
    const file = await disk.open(join(this.path, owner.socket + SUFFIX), "create");
    await writeAll(file, Buffer.from(JSON.stringify(owner)), 0).finally(() => file.close());
  }

  withdraw({ socket }: Announcement): Promise<void> {
    return this.remove([socket + SUFFIX, socket]);
  }

  /** Returns the names of the sockets and announcements of owners. */
  async filesOfOwners(): Promise<string[]> {
    return (await fs.readdir(this.path)).filter((name) => OF_OWNER.test(name));
  }

  async remove(names: readonly string[]): Promise<void> {
    await Promise.allSettled(names.map((name) => fs.unlink(join(this.path, name))));
  }
}

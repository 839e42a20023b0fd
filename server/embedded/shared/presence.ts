// Keeps the owner of a shared store reachable. Other processes find it by three files: the lock that elected it, its
// socket, and its announcement. A cleaner of temporary files may remove them, so the owner checks them periodically,
// and makes them anew. It does so only while its node holds the lock of the log, because another process may be the
// owner otherwise.

import { randomBytes } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";

import { withDeadline, type DiskLock } from "../../../runtime/index.js";
import { inheritOwner, isDiskFull, nodeDisk } from "../../../storage/index.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import type { NodeFiles } from "../../node/files/node-files.js";
import type { Announcement, OwnerFacts } from "./directory.js";
import type { Sharing } from "./link.js";

const CHECK_MS = 1000;

/** The owner that a `Presence` announces, once its node has started. */
interface RunningOwner {
  readonly owner: OwnerFacts;
  readonly files: Pick<NodeFiles, "reserve" | "watch">;
  /** Serves the other processes (the guests) on the announced socket. Resolves to a function that closes it. */
  serve(announcement: Announcement): Promise<() => Promise<void>>;
}

export class Presence {
  readonly #sharing: Sharing;
  readonly #stop = new AbortController();
  #lock: DiskLock;
  #current: { readonly announcement: Announcement; readonly close: () => Promise<void> } | undefined;
  #running: Promise<void> = Promise.resolve();

  constructor(sharing: Sharing, lock: DiskLock) {
    this.#sharing = sharing;
    this.#lock = lock;
  }

  /**
   * Announces the owner, and begins the checks. If the disk is so full that not even the reserved space holds the
   * announcement, the owner serves only its own process until there is room.
   */
  start(running: RunningOwner, signal: AbortSignal): Promise<void> {
    const first = this.#publish(running).catch((error: unknown) => {
      if (!isDiskFull(error)) throw error;
    });
    this.#running = first.then(() => this.#maintain(running)).catch(() => {});
    return withDeadline(this.#sharing.runtime.clock, "openStore", { signal }, first);
  }

  /** Stops serving guests. Call it before the node closes. */
  withdraw(): Promise<void> {
    this.#stop.abort();
    return this.#closeSocket();
  }

  /**
   * Waits for the check in progress, and releases the lock. Call it after the node has closed: while data files are
   * missing, the node holds back all operations on its disk, and so may block that check.
   */
  async release(): Promise<void> {
    await this.#running;
    await this.#closeSocket().finally(() => this.#lock.release());
  }

  async #maintain(running: RunningOwner): Promise<void> {
    for (;;) {
      await this.#sharing.runtime.clock.sleep(CHECK_MS, this.#stop.signal);
      // The next check tries again, and the node itself reports missing files and a full disk.
      await this.#check(running).catch(() => {});
    }
  }

  async #check(running: RunningOwner): Promise<void> {
    const { directory } = this.#sharing;
    const names = await readdir(directory.path);
    const isElected = names.some(isOwnLock);
    const isReachable = await this.#isReachable(names);
    const isIntact = isElected && isReachable;
    if (isIntact || !(await this.#holdsLog(running))) return;

    if (!isElected) {
      const lost = this.#lock;
      this.#lock = await nodeDisk.lock(directory.path);
      await lost.release();
    }
    if (!isReachable) await this.#publish(running);
  }

  async #isReachable(names: readonly string[]): Promise<boolean> {
    if (this.#current === undefined) return false;
    const { announcement } = this.#current;
    // A named pipe has no file.
    const hasSocket = process.platform === "win32" || names.includes(announcement.socket);
    return hasSocket && JSON.stringify(await this.#sharing.directory.announcement()) === JSON.stringify(announcement);
  }

  /**
   * Whether the node still holds the lock of its log, has all its files, and is not closing. `watch` is the node's
   * detector of deleted data files.
   */
  async #holdsLog({ files: { watch } }: RunningOwner): Promise<boolean> {
    const hasLock = (await readdir(join(this.#sharing.directory.path, DEFAULT_GROUP))).some(isOwnLock);
    return hasLock && (await watch.findMissing()) === null && watch.error === null && !this.#stop.signal.aborted;
  }

  /** Replaces the socket and the announcement. The guests then join again, as after a change of owner. */
  async #publish({ owner, files, serve }: RunningOwner): Promise<void> {
    const { directory } = this.#sharing;
    // The socket is named like a lock, so that the store's .gitignore hides it. Its suffix tells it from a real lock.
    const socket = `lock-${process.pid}-${randomBytes(6).toString("hex")}.sock.rpc`;
    const announcement = { socket, secret: randomBytes(32).toString("hex"), ...owner };
    const previous = this.#current;
    await directory.remove(await directory.filesOfOwners());
    try {
      // The node has a reserve of preallocated space. On a full disk, a write through `reserve.disk` frees a part of
      // it, which is enough for the socket too.
      await directory.announce(announcement, files.reserve.disk);
      this.#current = { announcement, close: await serve(announcement) };
    } catch (error) {
      await directory.withdraw(announcement);
      throw error;
    }
    // If this process is root, give the socket's file to the directory's user, so that this user can connect.
    inheritOwner(join(directory.path, socket));
    await previous?.close();
  }

  async #closeSocket(): Promise<void> {
    const current = this.#current;
    if (current === undefined) return;
    this.#current = undefined;
    await this.#sharing.directory.withdraw(current.announcement);
    await current.close();
  }
}

function isOwnLock(name: string): boolean {
  return name.startsWith(`lock-${process.pid}-`) && name.endsWith(".sock");
}

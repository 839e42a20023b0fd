// The lock that keeps two processes from opening the same data directory. The real disk (node-disk.ts) takes it with
// `lockDirectory`, and a reader of a stopped node's files only probes it.
//
// The lock is built on Unix sockets. Each contender listens on its own socket in the directory, and only then probes
// the others. If one of them accepts a connection, the contender gives up. Of two simultaneous contenders at least one
// sees the other, so there are never two owners, although both may give up.
//
// The kernel closes a listening socket when its process dies, and the leftover file refuses connections. Unlike a pid
// file, this stays correct when pids are reused or the processes run in different containers. A stale socket file can
// be removed without a race, because no two processes use the same name.
//
// On Windows a contender listens on a named pipe, and an empty file in the directory gives that pipe's name.
//
// Sockets do not cross kernels, sandboxes or FUSE layers, so an owner behind one of those looks dead. A record file
// beside each lock therefore says where its owner runs. If the owner may be out of reach, its lock is "doubtful". The
// contender then asks the owner through a file, and waits a few seconds. If no answer comes, the lock is "silent", and
// the contender removes it. doubtful-locks.ts and lock-record.ts implement the two sides of that exchange.

import { randomBytes } from "node:crypto";
import * as fs from "node:fs/promises";
import type { Server } from "node:net";
import { tmpdir } from "node:os";
import { resolve as absolute } from "node:path";

import { DirectoryLockedError, InvalidArgumentError, onAbort, type Disk, type DiskLock } from "../../runtime/index.js";
import { diagnose } from "./diagnosis.js";
import { diagnosisOf, DiskFullError, isDiskFull } from "../errors.js";
import { doubtfulLocksIn, removeSilentLocks, type DoubtfulLock, type OnWait } from "./doubtful-locks.js";
import { inheritOwner } from "./file-owner.js";
import { BESIDE_LOCK, LockRecord, ownLockNames } from "./lock-record.js";

/** Matches the name of a lock's file, and captures its owner's pid. */
const LOCK_NAME = /^lock-(\d+)-[0-9a-f]{12}\.sock$/;
/** macOS allows 103 bytes for a socket's path, of which a contender's name takes up to 35. */
const MAX_PREFIX_BYTES = 68;
/** The bytes that a symbolic link adds to the path of the temporary directory. */
const LINK_BYTES = "/kvraft-XXXXXX/d/".length;

/**
 * A disk whose `lock` calls `onWait` if it must wait for the owner of a doubtful lock to answer, as the real disk does.
 */
export interface WaitingDisk extends Disk {
  lock(directory: string, onWait?: OnWait): Promise<DiskLock>;
}

export interface DirectoryLock extends DiskLock {
  /** The name of the lock's file. */
  readonly name: string;
}

export async function lockDirectory(directory: string, onWait?: OnWait): Promise<DirectoryLock> {
  // The process may change its working directory before it releases the lock.
  const path = absolute(directory);
  const isPipe = process.platform === "win32";
  const { prefix, close } = await socketAddressesIn(path);
  try {
    const name = `lock-${process.pid}-${randomBytes(6).toString("hex")}.sock`;
    // The name appears in the directory only once the server listens. Before that, other processes would take it for
    // stale.
    const server = await listen(directory, isPipe ? prefix + name : `${prefix}${name}.new`);
    // Register the lock as this process's own, and write the record file that says where this process runs.
    ownLockNames().add(name);
    const record = new LockRecord(path, name);
    const release = async (): Promise<void> => {
      await removeName(`${path}/${name}`);
      await record.close();
      await new Promise<void>((resolve) => server.close(() => resolve()));
      ownLockNames().delete(name);
    };

    try {
      // Publish the lock under its final name. A pipe has no `.new` file, and `inheritOwner` then does nothing.
      inheritOwner(`${path}/${name}.new`);
      if (isPipe) {
        await fs.writeFile(`${path}/${name}`, "");
      } else {
        await fs.rename(`${path}/${name}.new`, `${path}/${name}`);
      }
      record.start();

      // Look for another owner. Both steps throw if they find one that is alive.
      const isThisLockOrBesideIt = (file: string): boolean => file.startsWith(name);
      const others = (await fs.readdir(path)).filter((file) => !isThisLockOrBesideIt(file));
      const hasDoubtfulLocks = await probe(directory, prefix, others);
      if (hasDoubtfulLocks) await removeSilentLocks(path, acceptsConnection, onWait);

      // The other locks are stale. Remove them, with the records, questions and answers beside them.
      for (const other of others) {
        if (LOCK_NAME.test(other) || BESIDE_LOCK.test(other)) await removeName(`${path}/${other}`);
      }
    } catch (error) {
      // `diagnose` examines the file system, and records the error's cause, which later messages quote.
      await diagnose(error as Error);
      await release();
      throw isDiskFull(error) ? new DiskFullError(directory, error, "then start again") : error;
    }
    return { name, release };
  } finally {
    await close();
  }
}

/** A name that cannot be removed is harmless: nothing listens behind it, and the next owner tries again. */
function removeName(file: string): Promise<void> {
  return fs.unlink(file).catch(() => {});
}

/** Until `close` is called, a contender's address is `prefix` followed by its name. */
interface Addresses {
  readonly prefix: string;
  readonly close: () => Promise<void>;
}

const PIPES: Addresses = { prefix: "\\\\.\\pipe\\kvraft-", close: () => Promise.resolve() };

/**
 * Returns the addresses of the sockets in a directory, whose path must be absolute. On Windows they are named pipes.
 */
export function socketAddressesIn(directory: string): Promise<Addresses> {
  return process.platform === "win32" ? Promise.resolve(PIPES) : shortPathTo(directory);
}

/**
 * Returns a path to the directory that is short enough for sockets: its own, one through /proc, or a temporary symbolic
 * link.
 */
async function shortPathTo(directory: string): Promise<Addresses> {
  if (Buffer.byteLength(directory) < MAX_PREFIX_BYTES) {
    return { prefix: `${directory}/`, close: () => Promise.resolve() };
  }
  if (process.platform === "linux") {
    const handle = await fs.open(directory, "r");
    return { prefix: `/proc/self/fd/${handle.fd}/`, close: () => handle.close() };
  }
  const temporary = Buffer.byteLength(tmpdir()) + LINK_BYTES <= MAX_PREFIX_BYTES ? tmpdir() : "/tmp";
  // The link is in a private directory, so that no other user can redirect it.
  const parent = await fs.mkdtemp(`${temporary}/kvraft-`);
  const close = async (): Promise<void> => {
    await removeName(`${parent}/d`);
    await fs.rmdir(parent).catch(() => {});
  };
  try {
    await fs.symlink(directory, `${parent}/d`);
  } catch (error) {
    await close();
    throw error;
  }
  return { prefix: `${parent}/d/`, close };
}

function listen(directory: string, path: string): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = process.getBuiltinModule("node:net").createServer((socket) => socket.destroy());
    server.unref();
    server.on("error", (cause: NodeJS.ErrnoException) => {
      void diagnose(cause, `${directory}/lock`).then(() => reject(lockError(directory, cause)));
    });
    // Without `exclusive`, a worker of node:cluster would ask the primary process to listen in its place.
    server.listen({ path, exclusive: true }, () => resolve(server));
  });
}

function lockError(directory: string, cause: NodeJS.ErrnoException): Error {
  if (isDiskFull(cause)) return new DiskFullError(directory, cause, "then start again");
  const reason = `cannot lock the data directory ${directory} with a socket (${String(cause.code)})`;
  const remedy = diagnosisOf(cause) ?? "use a writable directory on a local file system";
  return new InvalidArgumentError(`${reason}; ${remedy}`);
}

/** A named pipe exists only while its process lives. These errors mean that it is busy, or belongs to another user. */
const PIPE_EXISTS = new Set(["EACCES", "EBUSY", "EPERM", "ETIMEDOUT"]);

/**
 * Probes the locks among a directory's names. Resolves to whether one of them is doubtful: its owner may be alive
 * although its socket refuses or is missing.
 * @throws DirectoryLockedError if a lock accepts a connection; the socket's error if it belongs to another user
 */
async function probe(directory: string, prefix: string, names: readonly string[]): Promise<boolean> {
  const doubtful = await doubtfulLocksIn(directory, names);
  for (const name of names) {
    const [, pid] = LOCK_NAME.exec(name) ?? [];
    if (pid === undefined) continue;
    const isOwn = ownLockNames().has(name);
    const doubtfulLock = doubtful.find((each) => each.name === name);
    const isHeld = await isAlive(prefix + name).catch(async (error: NodeJS.ErrnoException) => {
      // The connection was neither accepted nor refused.
      if (doubtfulLock !== undefined && canAskInstead(doubtfulLock, error)) return false;
      await diagnose(error, `${directory}/${name}`);
      throw error;
    });
    if (isHeld) throw new DirectoryLockedError(directory, Number(pid), isOwn);
  }
  return doubtful.length > 0;
}

/**
 * Whether a question to the owner can replace a connection that has failed with `error`. The socket of a doubtful lock
 * may fail in any way, such as ENOTSOCK on macOS, so it usually can.
 */
function canAskInstead(lock: DoubtfulLock, error: NodeJS.ErrnoException): boolean {
  // Another user's process on this kernel may only be paused. A connection would show that, and a question would not.
  const isOfOtherUser = lock.isOfThisKernel && error.code === "EACCES";
  return !isOfOtherUser;
}

/** Whether the socket of a doubtful lock, in any directory, accepts a connection. An error counts as a refusal. */
async function acceptsConnection({
  directory,
  name,
}: {
  readonly directory: string;
  readonly name: string;
}): Promise<boolean> {
  const { prefix, close } = await socketAddressesIn(directory);
  return isAlive(prefix + name)
    .catch(() => false)
    .finally(close);
}

function isAlive(path: string): Promise<boolean> {
  const isPipe = process.platform === "win32";
  return new Promise((resolve, reject) => {
    const socket = process.getBuiltinModule("node:net").connect(path);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", (error: NodeJS.ErrnoException) => {
      const { code = "" } = error;
      if (code === "ECONNREFUSED" || code === "ENOENT") {
        resolve(false);
      } else if (code === "EAGAIN" || code === "ECONNRESET" || (isPipe && PIPE_EXISTS.has(code))) {
        // EAGAIN means that the listen backlog is full, and ECONNRESET that a contender was listening a moment ago.
        resolve(true);
      } else {
        reject(error);
      }
    });
  });
}

/**
 * Checks that no process holds the lock, without taking it. It changes the directory only if it finds a doubtful lock:
 * it then writes a question for the owner, and removes the lock if no answer comes. If those two steps fail, as on a
 * full or read-only disk, the directory counts as unlocked.
 * @throws DirectoryLockedError if a running process holds the lock
 */
export async function checkUnlocked(directory: string, onWait?: OnWait): Promise<void> {
  const path = absolute(directory);
  const { prefix, close } = await socketAddressesIn(path);
  try {
    const hasDoubtfulLocks = await probe(directory, prefix, await fs.readdir(path));
    if (!hasDoubtfulLocks) return;
    await removeSilentLocks(path, acceptsConnection, onWait).catch((error: unknown) => {
      if (error instanceof DirectoryLockedError) throw error;
    });
  } finally {
    await close();
  }
}

/**
 * Waits while a holder of the lock is paused or blocked. It connects to each holder's socket, and resolves once all
 * have hung up, which a holder does when its event loop runs or it dies. It also resolves after an error or an abort,
 * and does not keep the process alive.
 */
export async function untilHoldersRun(directory: string, signal: AbortSignal): Promise<void> {
  const addresses = await socketAddressesIn(directory).catch(() => undefined);
  if (addresses === undefined) return;
  const names = await fs.readdir(directory).catch(() => []);
  const untilRuns = async (name: string): Promise<void> => {
    if (signal.aborted) return;
    const socket = process
      .getBuiltinModule("node:net")
      .connect(addresses.prefix + name)
      .unref();
    const stopListening = onAbort(signal, () => socket.destroy());
    socket.on("error", () => {}).resume();
    await new Promise((resolve) => socket.once("close", resolve));
    stopListening();
  };
  await Promise.all(names.filter((name) => LOCK_NAME.test(name)).map(untilRuns));
  await addresses.close();
}

import { randomBytes } from "node:crypto";
import * as fs from "node:fs/promises";
import { connect, createServer, type Server } from "node:net";

import { DirectoryLockedError, InvalidArgumentError, type DiskLock } from "../runtime/index.js";

/**
 * An exclusive lock on a data directory, built on Unix sockets. Each contender listens on its own socket in the directory,
 * and only then probes the others. If one of them accepts a connection, the contender gives up. Of two simultaneous
 * contenders at least one sees the other, so there are never two owners, although both may give up.
 *
 * The kernel closes a listening socket when its process dies, and the leftover file refuses connections. Unlike a pid file,
 * this stays correct when pids are reused or the processes run in different containers. A stale socket file can be removed
 * without a race, because no two processes use the same name.
 */
const NAME = /^lock-(\d+)-[0-9a-f]{12}\.sock$/;

export async function lockDirectory(directory: string): Promise<DiskLock> {
  const handle = await fs.open(directory, "r");
  try {
    // A socket path is limited to about 100 bytes. /proc gives every directory a short path.
    const short = process.platform === "linux" ? `/proc/self/fd/${handle.fd}` : directory;
    const name = `lock-${process.pid}-${randomBytes(6).toString("hex")}.sock`;
    // Use a temporary name until the socket listens. Before that, other processes would take it for stale.
    const server = await listen(directory, `${short}/${name}.new`);
    await fs.rename(`${directory}/${name}.new`, `${directory}/${name}`);
    const release = async (): Promise<void> => {
      await fs.rm(`${directory}/${name}`, { force: true });
      await new Promise<void>((resolve) => void server.close(() => resolve()));
    };
    for (const other of await fs.readdir(directory)) {
      const match = NAME.exec(other);
      if (match === null || other === name) continue;
      if (await isAlive(`${short}/${other}`)) {
        await release();
        throw new DirectoryLockedError(directory, Number(match[1]));
      }
      await fs.rm(`${directory}/${other}`, { force: true });
    }
    return { release };
  } finally {
    await handle.close();
  }
}

function listen(directory: string, path: string): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.unref();
    server.once("error", (cause: NodeJS.ErrnoException) => {
      const reason = `cannot lock the data directory ${directory} with a unix socket in it (${String(cause.code)})`;
      reject(new InvalidArgumentError(`${reason}; use a directory on a local file system, with a shorter path`));
    });
    server.listen(path, () => resolve(server));
  });
}

function isAlive(path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED" || error.code === "ENOENT") resolve(false);
      // EAGAIN means that the listen backlog is full, so the owner is alive.
      else if (error.code === "EAGAIN") resolve(true);
      else reject(error);
    });
  });
}

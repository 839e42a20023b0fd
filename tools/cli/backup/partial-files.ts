// A backup is written to a partial file, and renamed once it is whole. A killed process cannot remove that file, so the next backup
// into the same directory does. The name says which process wrote it, so that a backup in progress is left alone.

import { createHash, randomBytes } from "node:crypto";
import { lstat, readdir, readlink, rm } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";

const PARTIAL = /\.kvraft-(?<host>[\da-f]{8})-(?<pid>\d+)-[\da-f]{8}\.tmp$/;
/** A process on another machine counts as dead once it has not written for this long. */
const ABANDONED_MS = 3_600_000;

/** Identifies the processes among which this one's id is unique. Containers may share a host name. */
async function hostId(): Promise<string> {
  const namespace = await readlink("/proc/self/ns/pid").catch(() => "");
  return createHash("sha256").update(`${hostname()} ${namespace}`).digest("hex").slice(0, 8);
}

export async function partialFileOf(target: string): Promise<string> {
  return `${target}.kvraft-${await hostId()}-${process.pid}-${randomBytes(4).toString("hex")}.tmp`;
}

/** Removes the partial files of killed backups, as far as this process may. */
export async function removeAbandoned(directory: string): Promise<void> {
  const ownHost = await hostId();
  for (const name of await readdir(directory).catch(() => [])) {
    const { host, pid } = PARTIAL.exec(name)?.groups ?? {};
    if (pid === undefined) continue;
    const path = join(directory, name);
    const stats = await lstat(path).catch(() => null);
    const isOld = stats !== null && Date.now() - stats.mtimeMs > ABANDONED_MS;
    if (isOld || (host === ownHost && !isRunning(Number(pid)))) await rm(path).catch(() => {});
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
}

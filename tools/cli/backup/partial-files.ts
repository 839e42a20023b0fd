// Names and cleans up the temporary files of backups and exports.
//
// A backup is written to a partial file, and renamed once it is whole. A killed process cannot remove that file, so the
// next backup into the same directory does. The name says which process wrote it, so that a backup in progress is left
// alone.
//
// A partial file from another machine or container stays for at least an hour.

import { createHash, randomBytes } from "node:crypto";
import { lstat, readdir, readlink } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";

import * as retrying from "../../../runtime/retrying-fs.js";
import { MAGIC } from "../../../server/backup/format.js";

const PARTIAL = /\.kvraft-(?<host>[\da-f]{8})-(?<pid>\d+)-[\da-f]{8}\.tmp$/;
/** The partial file of release 0.2.0 names no process, and any program might choose such a name. */
const OLD_PARTIAL = /\.[\da-f]{8}\.tmp$/;
/** A process on another machine counts as dead once it has not written for this long. */
const ABANDONED_MS = 3_600_000;

/**
 * Identifies the machine or container, within which process ids are unique. It includes the PID namespace, because
 * containers may share a host name.
 */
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
    if (pid === undefined && !OLD_PARTIAL.test(name)) continue;
    const path = join(directory, name);
    const stats = await lstat(path).catch(() => null);
    const isOld = stats !== null && Date.now() - stats.mtimeMs > ABANDONED_MS;
    const isAbandoned =
      pid === undefined
        ? isOld && stats.isFile() && (await beginsAsBackup(path))
        : isOld || (host === ownHost && !isRunning(Number(pid)));
    if (isAbandoned) await retrying.rm(path).catch(() => {});
  }
}

async function beginsAsBackup(path: string): Promise<boolean> {
  const start = await buffer(retrying.createReadStream(path, { end: MAGIC.length - 1 })).catch(() => null);
  return start?.equals(MAGIC) === true;
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
}

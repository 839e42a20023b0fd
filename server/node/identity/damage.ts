// Sets damaged files aside, so that a node can replace its data without deleting anything (identity.ts calls this). The
// files stay in their directory, under a name that begins with "damaged-", which no release reads.

import type { Disk } from "../../../runtime/index.js";
import { Directory, DiskFailedError, DiskFullError, isDiskFull, joinPath } from "../../../storage/index.js";
import { FILE, isLogFile } from "./identity-file.js";

/**
 * Moves the logs and snapshots of these groups aside. After a crash, another call finishes the job.
 * @throws DiskFullError, DiskFailedError
 */
export async function moveLogsAside(directory: string, groups: readonly string[], disk: Disk): Promise<void> {
  for (const group of groups) await moveAside(joinPath(directory, group), isLogFile, disk);
}

/** @throws as `moveLogsAside` */
export function moveIdentityAside(directory: string, disk: Disk): Promise<void> {
  return moveAside(directory, (name) => name === FILE, disk);
}

/** Stores the text of a damaged node.json beside that file. @throws DiskFullError, or the disk's own error. */
export async function keepIdentity(directory: string, text: string, disk: Disk): Promise<void> {
  const files = new Directory(directory, disk);
  const copy = await files.create((await files.damagedPrefixFor([FILE])) + FILE, [Buffer.from(text)]);
  await copy.close();
}

async function moveAside(path: string, isMeant: (name: string) => boolean, disk: Disk): Promise<void> {
  try {
    await disk.makeDirectory(path, true);
    await new Directory(path, disk).moveAside((await disk.list(path)).filter(isMeant).toSorted());
  } catch (error) {
    if (error instanceof DiskFullError) throw error;
    throw isDiskFull(error) ? new DiskFullError(path, error) : new DiskFailedError(path, error);
  }
}

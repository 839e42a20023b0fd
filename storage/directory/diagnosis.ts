// Finds the cause of a file system error whose code misleads: ENOSPC on a disk with free space, or EACCES after a run
// as root. A diagnosis can be wrong, so it only chooses the message. It never decides whether a remedy, such as freeing
// reserved disk space (reserve.ts), is tried.

import { stat, statfs } from "node:fs/promises";
import { dirname } from "node:path";

import { NO_INODES, noteDiagnosis } from "../errors.js";
import { lacksInodes } from "./free-space.js";

type SystemError = Error & { readonly code?: string | undefined; readonly path?: string | undefined };

/**
 * Examines the file system after an operation on `path` has failed, so that `diagnosisOf(error)` can name the cause.
 */
export async function diagnose(error: SystemError, path = error.path): Promise<void> {
  if (path === undefined) return;
  if (error.code === "ENOSPC" && (await isOutOfInodes(dirname(path)))) noteDiagnosis(error, NO_INODES);
  if (error.code !== "EACCES") return;
  const user = process.geteuid?.();
  const found = await ownerOf(path);
  if (user === undefined || found === undefined || found.uid === user) return;
  const remedy = "give the data directory to this user (chown -R), or run as its owner";
  noteDiagnosis(error, `${found.path} belongs to uid ${found.uid}, and this process runs as uid ${user}; ${remedy}`);
}

export function isOutOfInodes(directory: string): Promise<boolean> {
  return statfs(directory).then(lacksInodes, () => false);
}

/** Returns the owner of a path, or of the nearest directory above it that this process can see. */
async function ownerOf(path: string): Promise<{ readonly path: string; readonly uid: number } | undefined> {
  const stats = await stat(path).catch(() => undefined);
  if (stats !== undefined) return { path, uid: stats.uid };
  return dirname(path) === path ? undefined : ownerOf(dirname(path));
}

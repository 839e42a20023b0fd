// Helps simulated runs to remove part of a server's files, and then to recover as the node's error message advises.

import type { SimDisk } from "../../../sim/internal.js";
import type { LostPart } from "../plan/faults.js";

/** Where a server keeps each part of its data. `directory` holds the log and the snapshots of one group. */
type Paths = Readonly<Record<Exclude<LostPart, "segment" | "snapshot">, string>>;

/** Matches a node's recovery instructions, and captures the path to move aside first. */
const ADVICE = /(?:move (\S+) aside and )?start this node once with --replace-lost-data/;

/** Returns the files or directories that make up a part of a server's data. */
export function lostPaths(disk: SimDisk, paths: Paths, part: LostPart): string[] {
  if (part !== "segment" && part !== "snapshot") return [paths[part]];
  const prefix = part === "segment" ? "wal-" : "snapshot-";
  const names = disk.names(paths.directory).filter((name) => name.startsWith(prefix));
  return (part === "segment" ? names.sort().slice(-1) : names).map((name) => `${paths.directory}/${name}`);
}

/** Whether a node's error says how to recover from lost data. */
export const hasLossAdvice = (error: Error): boolean => ADVICE.test(error.message);

/**
 * Takes away what the error of a stopped node says to move aside. The caller then starts the node with
 * `replaceLostData`.
 */
export function followLossAdvice(disk: SimDisk, error: Error): void {
  const [, path] = ADVICE.exec(error.message) ?? [];
  if (path !== undefined) disk.lose(path);
}

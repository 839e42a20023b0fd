// Finds data that a node would overlook because it lies in the wrong place. A node reads only `DATA_DIR/node-ID`.
// A restore by hand easily misses that place: `cp -r restored/node-1 data` puts the files
// one level too high if `data` is missing, and `cp -r restored data` one level too deep if it exists.
//
// Programs also keep one store inside another's directory on purpose. They say so by creating the empty `node-ID`.

import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

import { holdsNodeLog, storesIn } from "../../../storage/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { CLUSTER_FILE } from "../../config/find-cluster.js";
import { FILE, WrongDirectoryError } from "./identity-file.js";

interface Place extends Pick<ResolvedNode, "dataDir" | "myid"> {
  readonly isAlone: boolean;
  readonly replaceLostData?: boolean;
}

/**
 * Call it before a node that does not join a cluster creates any file.
 * @throws WrongDirectoryError if the node would begin an empty store, although data lies near its own directory.
 */
export function refuseOverlookedData({ dataDir, myid, isAlone, replaceLostData = false }: Place): void {
  const path = resolve(dataDir);
  const ownDirectory = join(path, `node-${myid}`);
  if (holdsNodeLog(ownDirectory)) return;

  // `cp -r restored/node-1 data/node-1` leads here if its target exists, so that directory shows no intent.
  const inOwnDirectory = join(ownDirectory, `node-${myid}`);
  if (hasNodeFiles(inOwnDirectory)) throw new WrongDirectoryError(describeMisplaced(inOwnDirectory, ownDirectory));
  if (existsSync(ownDirectory)) return;

  const problem = overlookedIn(path, ownDirectory, isAlone);
  if (problem === undefined) return;
  const otherwise = replaceLostData ? "For a fresh copy from nodes that have their data" : "For a new, separate store";
  throw new WrongDirectoryError(`${problem}. ${otherwise}, first create the empty folder ${ownDirectory}`);
}

/** Says which data a store that begins in `ownDirectory` would overlook, and how to use it. */
function overlookedIn(dataDir: string, ownDirectory: string, isAlone: boolean): string | undefined {
  // `kvraft cluster` keeps the first group of a sharded store in g1/.
  if (isAlone && existsSync(join(dataDir, "g1", CLUSTER_FILE))) {
    return `${dataDir} holds a sharded store, which one node cannot serve; start it with "kvraft cluster", and use connect`;
  }

  const misplaced = misplacedIn(dataDir, basename(ownDirectory));
  if (misplaced === dataDir && isNodeDirectoryName(dataDir)) {
    return `${dataDir} is inside a data directory; to use that data, set dataDir to ${dirname(dataDir)}`;
  }
  if (misplaced !== undefined) return describeMisplaced(misplaced, ownDirectory);

  // The nodes of a cluster may share a dataDir, and its peers notice a node that returns under another id.
  const others = isAlone ? storesIn(dataDir) : [];
  if (others.length === 0) return undefined;
  return `${others.join(", ")} has the data of another node; to use it, start a node with the id in that directory's name`;
}

function describeMisplaced(found: string, ownDirectory: string): string {
  const level = found === dirname(ownDirectory) ? "high" : "deep";
  return `the node's files in ${found} lie one level too ${level}; to use them, move them to ${ownDirectory}`;
}

/**
 * Returns the folder with a node's files that should be `place` in `dataDir`, but is one level too high or too deep.
 */
export function misplacedIn(dataDir: string, place: string): string | undefined {
  return [dataDir, ...subfoldersOf(dataDir).map((folder) => join(folder, place))].find(hasNodeFiles);
}

export const isNodeDirectoryName = (path: string): boolean => /^node-\d+$/.test(basename(path));

const hasNodeFiles = (directory: string): boolean => existsSync(join(directory, FILE)) && holdsNodeLog(directory);

function subfoldersOf(directory: string): string[] {
  try {
    return readdirSync(directory, { withFileTypes: true })
      .filter((entry) => !entry.isFile())
      .map(({ name }) => join(directory, name));
  } catch {
    // A user may be allowed to enter a directory, but not to list it.
    return [];
  }
}

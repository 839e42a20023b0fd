// Finds data that a node overlooks because it lies in the wrong place. A node reads only `DATA_DIR/node-ID`, and starts
// empty if nothing is there. A restore by hand easily misses that place: `cp -r restored/node-1 data` puts the files
// one level too high if `data` is missing, and `cp -r restored data` one level too deep if it exists.
//
// The node only warns, because programs also keep one store inside another's directory on purpose.

import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

import { holdsNodeLog, storesIn } from "../../storage/index.js";
import type { ResolvedNode } from "../config/config.js";
import { CLUSTER_FILE } from "../config/find-cluster.js";
import { FILE } from "./identity-file.js";

type Place = Pick<ResolvedNode, "dataDir" | "myid" | "nodes" | "join">;

/** Returns a warning if a node is about to start without data that lies near its own directory. */
export function overlookedDataWarning({ dataDir, myid, nodes, join: isJoining }: Place): string | undefined {
  const path = resolve(dataDir);
  const ownDirectory = join(path, `node-${myid}`);
  const isAlone = nodes.length === 1 && !isJoining;

  // `kvraft cluster` keeps the first group of a sharded store in g1/.
  if (isAlone && existsSync(join(path, "g1", CLUSTER_FILE))) {
    return `node ${myid} serves none of the keys of the sharded store in ${path}; start that store with "kvraft cluster", and use connect`;
  }
  if (holdsNodeLog(ownDirectory)) return undefined;

  const misplaced = misplacedIn(path, `node-${myid}`);
  if (misplaced === path && isNodeDirectoryName(path)) {
    return `node ${myid} starts an empty store inside the data in ${path}; to use that data, set dataDir to ${dirname(path)}`;
  }
  if (misplaced !== undefined) {
    const level = misplaced === path ? "high" : "deep";
    return (
      `node ${myid} starts empty, because the node's files in ${misplaced} lie one level too ${level}; ` +
      `to use them, stop this node, and move them to ${ownDirectory}, in place of the new files there`
    );
  }

  // The nodes of a cluster may share a dataDir, and its peers notice a node that returns under another id.
  const others = isAlone ? storesIn(dataDir) : [];
  if (others.length === 0) return undefined;
  return (
    `node ${myid} starts an empty store beside the data in ${others.join(", ")}; ` +
    "to use that data, start a node with the id in that directory's name"
  );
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

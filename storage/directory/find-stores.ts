// Finds the stores in a data directory. A store is one node's directory, `node-N`, in which a consensus group has a
// log. A directory that cannot be read counts as empty.

import { readdirSync } from "node:fs";
import { join } from "node:path";

import { parseNames } from "../file-names.js";

const NODE_DIRECTORY = /^node-\d+$/;

/** Returns the paths of the node directories in `dataDir` that hold a log. */
export function storesIn(dataDir: string): string[] {
  return pathsIn(dataDir, NODE_DIRECTORY).filter(holdsNodeLog);
}

/** Whether any group in a node's directory has a log. */
export function holdsNodeLog(nodeDirectory: string): boolean {
  return pathsIn(nodeDirectory).some((group) => parseNames(namesIn(group)).segments.length > 0);
}

export function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory).sort();
  } catch {
    return [];
  }
}

function pathsIn(directory: string, pattern = /./): string[] {
  return namesIn(directory).flatMap((name) => (pattern.test(name) ? [join(directory, name)] : []));
}

// A data directory often lies inside a project. Git must not stage its data or its secret. Tools that read every file that git does
// not ignore, such as Tailwind, also fail on the lock's socket. So the directory gets an ignore file that covers itself.

import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** A directory that has only this file counts as empty. */
export const IGNORE_FILE = ".gitignore";
const TEXT = "# kvraft wrote this file, because its data does not belong in git.\n*\n";

const IN_DATA_DIRECTORY = /^(node-\d+|lost\+found)$/;
const IN_NODE_DIRECTORY = /^(node\.json|_reserve|damaged-|lock-\d+-)/;

/** Node's `Dirent` would make the package's types depend on those of Node. */
interface Entry {
  readonly name: string;
  isDirectory(): boolean;
}

/**
 * Writes the ignore file if `isOwn` accepts every entry of the directory. It never replaces one. Returns whether the directory
 * has kvraft's ignore file afterwards. It does not throw, because a node must also start on a full disk.
 */
export function hideFromGit(directory: string, isOwn: (entry: Entry) => boolean): boolean {
  const file = join(directory, IGNORE_FILE);
  try {
    const entries = readdirSync(directory, { withFileTypes: true });
    if (entries.some(({ name }) => name === IGNORE_FILE)) return readFileSync(file, "utf8") === TEXT;
    return entries.every(isOwn) && create(file);
  } catch {
    return false;
  }
}

/** Hides the data directory above a node's directory. If that has files of the user's, it hides only the node's. */
export function hideNodeFromGit(nodeDirectory: string): void {
  if (hideFromGit(dirname(nodeDirectory), ({ name }) => IN_DATA_DIRECTORY.test(name))) return;
  // A group's directory can have any name.
  hideFromGit(nodeDirectory, (entry) => entry.isDirectory() || IN_NODE_DIRECTORY.test(entry.name));
}

function create(file: string): boolean {
  try {
    writeFileSync(file, TEXT, { flag: "wx", mode: 0o600 });
    return true;
  } catch (error) {
    // Another node of this directory has just written it.
    if ((error as NodeJS.ErrnoException).code === "EEXIST") return true;
    // A partial file would pass for the user's, and never be completed.
    rmSync(file, { force: true });
    return false;
  }
}

// Writes the `.gitignore` files of a data directory, which often lies inside a project. Git must not stage the data or
// the secret by accident. Tools that read every file that git does not ignore, such as Tailwind, also fail on the
// lock's socket.
//
// A new directory gets the full ignore file, which lists all of kvraft's names. An existing store without an ignore
// file gets the minimal one, which hides only the lock and the secret. A user's own ignore file is never changed.
//
// For example, a store that is committed as a test fixture gets the minimal file. A later run may replace its log with
// a snapshot. With the full file, the next commit would delete the log but lack the snapshot, and break the fixture.
//
// Nothing here throws, because a node must also start on a full disk.

import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";

import { emitWarning } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { inheritOwner } from "./file-owner.js";
import { parseNames } from "../format.js";

/** A data directory that has only this file counts as empty. */
export const IGNORE_FILE = ".gitignore";

const LOCK = "lock-[0-9]*-*.sock*";
const IN_GROUP = ["wal-*.log*", "snapshot-*.data*", "snapshot-*.snap*", "copy-of-*", "diverged*", "damaged-*"];
const IN_NODE = [IGNORE_FILE, "node.json*", "_reserve*", "damaged-*", ...IN_GROUP.map((name) => `*/${name}`)];

// A file is recognized by its exact text, so a release that changes a list must still know the earlier one.
/** The patterns of the minimal file. The next two lists make the full files of a store and of `kvraft cluster`. */
const SHORT_NAMES = [LOCK, "/secret"];
const STORE_NAMES = [...SHORT_NAMES, `/${IGNORE_FILE}`, ...IN_NODE.map((name) => `/node-[0-9]*/${name}`)];
const CLUSTER_NAMES = [...STORE_NAMES, "/cluster.json", "/members.json", "/node-[0-9]*.json", "/node-[0-9]*.log"];

const HEADING = "# kvraft wrote this file. To commit the store, delete this file, and open the store once.";
const MINIMAL_IGNORE_TEXT = ignoreFileText(
  "# kvraft wrote this file. It hides no data, so commit it with the store.",
  SHORT_NAMES,
);
const OF_STORE = ignoreFileText(HEADING, STORE_NAMES);
const OF_CLUSTER = ignoreFileText(HEADING, CLUSTER_NAMES);
const OF_RELEASE_0_5 = ignoreFileText("# kvraft wrote this file, because its data does not belong in git.", ["*"]);

const NODE_DIRECTORY = /^node-\d+$/;
const SHARD_GROUP_DIRECTORY = /^g\d$/;
const MAX_NAMED_FILES = 5;
/** How long to wait for a file that another program has open. The wait blocks a process that may be serving. */
const PATIENCE_MS = 500;

export interface IgnoreOptions {
  readonly warn?: (message: string) => void;
  /** The node directories that the caller has just filled, and that git therefore cannot be tracking. */
  readonly created?: readonly string[];
}

/** Returns the paths of the node directories in `dataDir` that hold a log. */
export function storesIn(dataDir: string): string[] {
  return pathsIn(dataDir, NODE_DIRECTORY).filter(holdsNodeLog);
}

/** Whether any group in a node's directory has a log. */
export function holdsNodeLog(nodeDirectory: string): boolean {
  return pathsIn(nodeDirectory).some((group) => parseNames(namesIn(group)).segments.length > 0);
}

/** Writes the ignore files for a node. Call it before the node creates its first log. */
export function hideNodeFromGit(nodeDirectory: string, { warn = emitWarning, created = [] }: IgnoreOptions = {}): void {
  const dataDir = dirname(nodeDirectory);
  const isNew = (store: string): boolean => created.some((path) => join(path) === store);
  const mayBeTracked = storesIn(dataDir).some((store) => !isNew(store) && isExposed(store));
  const isOfCluster = read(dataDir) === OF_RELEASE_0_5 && existsSync(`${nodeDirectory}.json`);
  const text = update(dataDir, isOfCluster ? OF_CLUSTER : OF_STORE, mayBeTracked, warn);
  if (text === undefined || text === OF_RELEASE_0_5) return;

  // Release 0.5.0 hides a node's whole directory unless it has an ignore file, so write the minimal one there too.
  const inner = read(nodeDirectory);
  if (inner === undefined && !hidesData(text)) create(nodeDirectory, MINIMAL_IGNORE_TEXT);
  if (inner === OF_RELEASE_0_5 && replace(nodeDirectory, MINIMAL_IGNORE_TEXT)) {
    const visible = visibleIn(dataDir, hidesData(text) ? text : MINIMAL_IGNORE_TEXT, `/${basename(nodeDirectory)}`);
    warnOfVisible(nodeDirectory, visible, warn);
  }
}

/** Writes the ignore files for `kvraft cluster`: in its directory, and in those of its shard groups. */
export function hideClusterFromGit(dataDir: string, groupDirectories: readonly string[]): void {
  const holdsStore = (directory: string): boolean => isExposed(directory) && storesIn(directory).some(isExposed);
  const text = update(dataDir, OF_CLUSTER, [dataDir, ...groupDirectories].some(holdsStore), emitWarning);
  if (text === undefined || text === OF_RELEASE_0_5) return;
  for (const directory of groupDirectories) {
    update(directory, hidesData(text) ? OF_CLUSTER : MINIMAL_IGNORE_TEXT, holdsStore(directory), emitWarning);
  }
}

/** Creates a directory's ignore file, or replaces an outdated one of kvraft's. Returns its text afterwards. */
function update(
  directory: string,
  wanted: string,
  mayBeTracked: boolean,
  warn: (message: string) => void,
): string | undefined {
  const found = read(directory);
  if (found === undefined) {
    create(directory, mayBeTracked ? MINIMAL_IGNORE_TEXT : wanted);
  } else if (found === OF_RELEASE_0_5) {
    if (replace(directory, wanted)) warnOfVisible(directory, visibleIn(directory, wanted), warn);
  } else if (hidesData(found) && wanted !== found && wanted !== OF_STORE) {
    replace(directory, wanted);
  }
  return read(directory);
}

const hidesData = (text: string): boolean => text === OF_STORE || text === OF_CLUSTER;
/**
 * Whether git may see files in the directory, because it lacks the ignore file of release 0.5.0, which hides
 * everything.
 */
const isExposed = (directory: string): boolean => read(directory) !== OF_RELEASE_0_5;

function ignoreFileText(heading: string, patterns: readonly string[]): string {
  return `${[heading, ...patterns].join("\n")}\n`;
}

/** Returns the paths below `start` that one of kvraft's texts does not hide. A user's directory counts as one path. */
function visibleIn(dataDir: string, text: string, start = ""): string[] {
  const patterns = text.split("\n").slice(1, -1).map(regExpOf);
  const visibleBelow = (parent: string): string[] =>
    namesIn(join(dataDir, parent)).flatMap((name) => {
      const path = `${parent}/${name}`;
      if (name === IGNORE_FILE || name === "lost+found" || patterns.some((pattern) => pattern.test(path))) return [];
      // A shard group has an ignore file of its own.
      if (text === OF_CLUSTER && parent === "" && SHARD_GROUP_DIRECTORY.test(name)) return [];
      const isOfNode = /^\/node-\d+(\/[^/]+)?$/.test(path) && namesIn(join(dataDir, path)).length > 0;
      return isOfNode ? visibleBelow(path) : [path.slice(start.length + 1)];
    });
  return visibleBelow(start);
}

/** Converts one of the patterns above. The result matches paths that begin with a slash. */
function regExpOf(pattern: string): RegExp {
  const source = pattern.replaceAll(".", "\\.").replaceAll("*", "[^/]*");
  return new RegExp(`${pattern.startsWith("/") ? "^" : "/"}${source}$`);
}

function warnOfVisible(directory: string, paths: readonly string[], warn: (message: string) => void): void {
  if (paths.length === 0) return;
  const named = paths.slice(0, MAX_NAMED_FILES).map((path) => JSON.stringify(path));
  const more = paths.length > named.length ? ` and ${paths.length - named.length} more` : "";
  warn(
    `${join(directory, IGNORE_FILE)} no longer hides everything, so git may now see ${named.join(", ")}${more}; ` +
      'check "git status" before you commit',
  );
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory).sort();
  } catch {
    return [];
  }
}

function pathsIn(directory: string, pattern = /./): string[] {
  return namesIn(directory).flatMap((name) => (pattern.test(name) ? [join(directory, name)] : []));
}

function read(directory: string): string | undefined {
  try {
    // Git may convert line endings at a checkout.
    return retrying.readFileSync(join(directory, IGNORE_FILE)).toString().replaceAll("\r\n", "\n");
  } catch {
    return undefined;
  }
}

function create(directory: string, text: string): void {
  const file = join(directory, IGNORE_FILE);
  try {
    retrying.writeFileSync(file, text, { flag: "wx", mode: 0o600 });
    inheritOwner(file);
  } catch (error) {
    // A partial file would pass for the user's, and never be completed. After any other error, the file is not ours.
    if ((error as NodeJS.ErrnoException).syscall === "write") discard(file);
  }
}

/** Replaces the file atomically, so that a full disk cannot expose the secret. Returns whether it did. */
function replace(directory: string, text: string): boolean {
  const temporary = join(directory, `${IGNORE_FILE}.${process.pid}.tmp`);
  try {
    discard(temporary);
    retrying.writeFileSync(temporary, text, { flag: "wx", mode: 0o600, flush: true });
    inheritOwner(temporary);
    retrying.renameSync(temporary, join(directory, IGNORE_FILE), PATIENCE_MS);
    return true;
  } catch {
    discard(temporary);
    return false;
  }
}

/** Removes a file if it can, and never throws. */
export function discard(file: string): void {
  try {
    retrying.rmSync(file, { force: true }, PATIENCE_MS);
  } catch {
    // The node reports a failing disk when it writes its log.
  }
}

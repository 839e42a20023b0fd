// Writes the `.gitignore` files of a data directory, which often lies inside a project. Git must not stage the data or
// the secret by accident. Tools that read every file that git does not ignore, such as Tailwind, also fail on the
// lock's socket.
//
// A new directory gets the full ignore file, which lists all of kvraft's names. An existing store without an ignore
// file gets the minimal one, which hides only the lock and the secret. A user's own ignore file is never changed.
//
// The minimal file exists because git may already track an existing store, for example as a test fixture. A later run
// may replace that store's log with a snapshot. The full file would hide the new snapshot from git, so the next commit
// would only delete the log, and break the fixture.
//
// Release 0.5.0 wrote a third kind of ignore file, which hides everything with `*`. It is replaced when it is found,
// with a warning about the files that git then sees.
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

const LOCK_PATTERN = "lock-[0-9]*-*.sock*";
/** A data directory has a `node-N` directory for each node, and that has a directory for each consensus group's log. */
const GROUP_PATTERNS = ["wal-*.log*", "snapshot-*.data*", "snapshot-*.snap*", "copy-of-*", "diverged*", "damaged-*"];
const NODE_PATTERNS = [
  IGNORE_FILE,
  "node.json*",
  "_reserve*",
  "damaged-*",
  ...GROUP_PATTERNS.map((name) => `*/${name}`),
];

// A file is recognized by its exact text, so a release that changes a list must still know the earlier one.
// The full file has two variants: one for a store, and a longer one for the directory of `kvraft cluster`.
const MINIMAL_PATTERNS = [LOCK_PATTERN, "/secret"];
const STORE_PATTERNS = [...MINIMAL_PATTERNS, `/${IGNORE_FILE}`, ...NODE_PATTERNS.map((name) => `/node-[0-9]*/${name}`)];
const CLUSTER_PATTERNS = [...STORE_PATTERNS, "/cluster.json", "/members.json", "/node-[0-9]*.json", "/node-[0-9]*.log"];

const HEADING = "# kvraft wrote this file. To commit the store, delete this file, and open the store once.";
const MINIMAL_TEXT = ignoreFileText(
  "# kvraft wrote this file. It hides no data, so commit it with the store.",
  MINIMAL_PATTERNS,
);
const STORE_TEXT = ignoreFileText(HEADING, STORE_PATTERNS);
const CLUSTER_TEXT = ignoreFileText(HEADING, CLUSTER_PATTERNS);
const RELEASE_0_5_TEXT = ignoreFileText("# kvraft wrote this file, because its data does not belong in git.", ["*"]);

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
  const mayBeTracked = storesIn(dataDir).some((store) => !isNew(store) && lacksRelease05File(store));

  // Release 0.5.0's text does not tell a cluster from a store, but only `kvraft cluster` keeps a `node-N.json`.
  const isOfCluster = readIgnoreFile(dataDir) === RELEASE_0_5_TEXT && existsSync(`${nodeDirectory}.json`);
  const text = updateIgnoreFile(dataDir, isOfCluster ? CLUSTER_TEXT : STORE_TEXT, mayBeTracked, warn);
  if (text === undefined || text === RELEASE_0_5_TEXT) return;

  // The rest concerns release 0.5.0, which writes its ignore file into each node's directory that has none. If the data
  // are meant to be visible, put the minimal file there, in case that release opens the store later.
  const nodeText = readIgnoreFile(nodeDirectory);
  if (nodeText === undefined && !isFullText(text)) createIgnoreFile(nodeDirectory, MINIMAL_TEXT);

  // If that release has written its file already, replace it, and warn of what git now sees in the node's directory.
  if (nodeText === RELEASE_0_5_TEXT && replaceIgnoreFile(nodeDirectory, MINIMAL_TEXT)) {
    const effectiveText = isFullText(text) ? text : MINIMAL_TEXT;
    const visible = visibleIn(dataDir, effectiveText, `/${basename(nodeDirectory)}`);
    warnOfVisible(nodeDirectory, visible, warn);
  }
}

/** Writes the ignore files for `kvraft cluster`: in its directory, and in those of its shard groups. */
export function hideClusterFromGit(dataDir: string, groupDirectories: readonly string[]): void {
  // Git cannot be tracking a store if release 0.5.0 has hidden either the directory or the node's directory in it.
  const mayHoldTrackedStore = (directory: string): boolean =>
    lacksRelease05File(directory) && storesIn(directory).some(lacksRelease05File);
  const text = updateIgnoreFile(
    dataDir,
    CLUSTER_TEXT,
    [dataDir, ...groupDirectories].some(mayHoldTrackedStore),
    emitWarning,
  );
  if (text === undefined || text === RELEASE_0_5_TEXT) return;
  for (const directory of groupDirectories) {
    updateIgnoreFile(
      directory,
      isFullText(text) ? CLUSTER_TEXT : MINIMAL_TEXT,
      mayHoldTrackedStore(directory),
      emitWarning,
    );
  }
}

/** Creates a directory's ignore file, or replaces an outdated one of kvraft's. Returns its text afterwards. */
function updateIgnoreFile(
  directory: string,
  wanted: string,
  mayBeTracked: boolean,
  warn: (message: string) => void,
): string | undefined {
  const found = readIgnoreFile(directory);
  if (found === undefined) {
    createIgnoreFile(directory, mayBeTracked ? MINIMAL_TEXT : wanted);
  } else if (found === RELEASE_0_5_TEXT) {
    if (replaceIgnoreFile(directory, wanted)) warnOfVisible(directory, visibleIn(directory, wanted), warn);
  } else if (isFullText(found) && wanted !== found && wanted !== STORE_TEXT) {
    // A full file may change from a store's text to a cluster's, or to the minimal text. A cluster's text never becomes
    // a store's, which hides less.
    replaceIgnoreFile(directory, wanted);
  }
  return readIgnoreFile(directory);
}

const isFullText = (text: string): boolean => text === STORE_TEXT || text === CLUSTER_TEXT;

/** Whether the directory lacks the ignore file of release 0.5.0, which would have hidden all its files from git. */
const lacksRelease05File = (directory: string): boolean => readIgnoreFile(directory) !== RELEASE_0_5_TEXT;

function ignoreFileText(heading: string, patterns: readonly string[]): string {
  return `${[heading, ...patterns].join("\n")}\n`;
}

/** Returns the paths below `start` that one of kvraft's texts does not hide. A user's directory counts as one path. */
function visibleIn(dataDir: string, text: string, start = ""): string[] {
  // The first line is the heading, and the final newline leaves an empty last line.
  const patterns = text.split("\n").slice(1, -1).map(regExpOf);
  const visibleBelow = (parent: string): string[] =>
    namesIn(join(dataDir, parent)).flatMap((name) => {
      const path = `${parent}/${name}`;
      if (name === IGNORE_FILE || name === "lost+found" || patterns.some((pattern) => pattern.test(path))) return [];
      // A shard group has an ignore file of its own.
      if (text === CLUSTER_TEXT && parent === "" && SHARD_GROUP_DIRECTORY.test(name)) return [];

      // Descend only into `/node-N` and `/node-N/GROUP`, and only if that is a directory with files in it.
      const mustDescend = /^\/node-\d+(\/[^/]+)?$/.test(path) && namesIn(join(dataDir, path)).length > 0;
      return mustDescend ? visibleBelow(path) : [path.slice(start.length + 1)];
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

function readIgnoreFile(directory: string): string | undefined {
  try {
    // Git may convert line endings at a checkout.
    return retrying.readFileSync(join(directory, IGNORE_FILE)).toString().replaceAll("\r\n", "\n");
  } catch {
    return undefined;
  }
}

function createIgnoreFile(directory: string, text: string): void {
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
function replaceIgnoreFile(directory: string, text: string): boolean {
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

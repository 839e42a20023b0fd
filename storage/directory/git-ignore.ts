// Writes the `.gitignore` files of a data directory, which often lies inside a project. Git must not stage the data or
// the secret by accident. Tools that read every file that git does not ignore, such as Tailwind, also fail on the
// lock's socket.
//
// A new directory gets the full ignore file, which lists all of kvraft's names. One that already holds a store (a
// node's directory with a log) and has no ignore file gets the minimal one, which hides only the lock and the secret.
// ignore-texts.ts has their texts. A user's own ignore file is never changed.
//
// The minimal file exists because git may already track an existing store, for example as a test fixture. A later run
// may replace that store's log with a snapshot. The full file would hide the new snapshot from git, so the next commit
// would only delete the log, and break the fixture.
//
// Release 0.5.0 wrote a third kind of ignore file, which hides everything with `*`. It is replaced when it is found,
// with a warning about the files that git then sees.
//
// Nothing here throws, because a node must also start on a full disk.

import { existsSync } from "node:fs";
import { basename, dirname, join, normalize } from "node:path";

import { emitWarning } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { inheritOwner } from "./file-owner.js";
import { storesIn } from "./find-stores.js";
import {
  CLUSTER_TEXT,
  IGNORE_FILE,
  isFullText,
  MINIMAL_TEXT,
  RELEASE_0_5_TEXT,
  STORE_TEXT,
  visibleIn,
} from "./ignore-texts.js";

const MAX_NAMED_FILES = 5;
/** How long to wait for a file that another program has open. The wait blocks a process that may be serving. */
const PATIENCE_MS = 500;

export interface IgnoreOptions {
  readonly warn?: (message: string) => void;
  /** The node directories that the caller has just filled, and that git therefore cannot be tracking. */
  readonly created?: readonly string[];
}

/** Writes the ignore files for a node. Call it before the node creates its first log. */
export function hideNodeFromGit(nodeDirectory: string, { warn = emitWarning, created = [] }: IgnoreOptions = {}): void {
  const dataDir = dirname(nodeDirectory);
  const isNew = (store: string): boolean => created.some((path) => normalize(path) === store);
  const isUntracked = (store: string): boolean => isNew(store) || isHiddenByRelease05(store);
  const mayBeTracked = !storesIn(dataDir).every(isUntracked);

  // Release 0.5.0's text does not tell a cluster from a store, but only `kvraft cluster` keeps a `node-N.json`.
  const isOfCluster = isHiddenByRelease05(dataDir) && existsSync(`${nodeDirectory}.json`);
  const text = updateIgnoreFile(dataDir, isOfCluster ? CLUSTER_TEXT : STORE_TEXT, mayBeTracked, warn);
  if (text !== undefined) updateNodeIgnoreFile(nodeDirectory, text, warn);
}

/**
 * A node's directory needs an ignore file only because of release 0.5.0, which writes its own into each one that has
 * none. `dataDirText` is the text of the ignore file one level up.
 */
function updateNodeIgnoreFile(nodeDirectory: string, dataDirText: string, warn: (message: string) => void): void {
  const hidesData = isFullText(dataDirText);
  const found = readIgnoreFile(nodeDirectory);
  if (found === undefined) {
    // If the data are meant to be visible, take the file's name, in case that release opens the store later.
    if (!hidesData) createIgnoreFile(nodeDirectory, MINIMAL_TEXT);
  } else if (found === RELEASE_0_5_TEXT) {
    const isReplaced = replaceIgnoreFile(nodeDirectory, MINIMAL_TEXT);
    if (!isReplaced) return;
    const effectiveText = hidesData ? dataDirText : MINIMAL_TEXT;
    const visible = visibleIn(dirname(nodeDirectory), effectiveText, `/${basename(nodeDirectory)}`);
    warnOfVisible(nodeDirectory, visible, warn);
  }
}

/** Writes the ignore files for `kvraft cluster`: in its directory, and in those of its shard groups. */
export function hideClusterFromGit(dataDir: string, groupDirectories: readonly string[]): void {
  const mayBeTracked = [dataDir, ...groupDirectories].some(mayHoldTrackedStore);
  const text = updateIgnoreFile(dataDir, CLUSTER_TEXT, mayBeTracked, emitWarning);
  if (text === undefined) return;

  const groupText = isFullText(text) ? CLUSTER_TEXT : MINIMAL_TEXT;
  for (const directory of groupDirectories) {
    updateIgnoreFile(directory, groupText, mayHoldTrackedStore(directory), emitWarning);
  }
}

function mayHoldTrackedStore(directory: string): boolean {
  if (isHiddenByRelease05(directory)) return false;
  return storesIn(directory).some((store) => !isHiddenByRelease05(store));
}

/**
 * Creates a directory's ignore file, or replaces an outdated one of kvraft's. Returns the file's text afterwards, or
 * undefined if that has failed: there is still no readable file, or still that of release 0.5.0.
 */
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
    const isReplaced = replaceIgnoreFile(directory, wanted);
    if (isReplaced) warnOfVisible(directory, visibleIn(directory, wanted), warn);
  } else if (mayReplace(found, wanted)) {
    replaceIgnoreFile(directory, wanted);
  }

  const text = readIgnoreFile(directory);
  return text === RELEASE_0_5_TEXT ? undefined : text;
}

/** Only a full file is replaced. A cluster's text never becomes a store's, which hides less. */
function mayReplace(found: string, wanted: string): boolean {
  if (wanted === MINIMAL_TEXT) return isFullText(found);
  return found === STORE_TEXT && wanted === CLUSTER_TEXT;
}

/** Whether the directory has the ignore file of release 0.5.0, so that git cannot be tracking any file in it. */
const isHiddenByRelease05 = (directory: string): boolean => readIgnoreFile(directory) === RELEASE_0_5_TEXT;

function warnOfVisible(directory: string, paths: readonly string[], warn: (message: string) => void): void {
  if (paths.length === 0) return;
  const named = paths.slice(0, MAX_NAMED_FILES).map((path) => JSON.stringify(path));
  const more = paths.length > named.length ? ` and ${paths.length - named.length} more` : "";
  warn(
    `${join(directory, IGNORE_FILE)} no longer hides everything, so git may now see ${named.join(", ")}${more}; ` +
      'check "git status" before you commit',
  );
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

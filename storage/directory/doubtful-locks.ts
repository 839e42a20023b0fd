// How a process that wants a directory's lock, the contender, deals with a doubtful lock: one whose socket accepts no
// connection, but whose owner may be alive out of reach, as in a sandbox or a virtual machine.
//
// The contender reads the record file beside the lock, which says where the owner runs. If that leaves a doubt
// (lock-rule.ts), it creates a question file, which a live owner renames to an answer. If no answer comes in time, it
// removes the lock. lock-record.ts is the owner's side of this exchange.

import { randomBytes } from "node:crypto";
import { constants, existsSync } from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join } from "node:path";

import { DirectoryLockedError, emitWarning, realRuntime } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { diagnose } from "./diagnosis.js";
import { DiskFailedError, isAbsence, isDiskFull, noteDiagnosis } from "../errors.js";
import { parseNames, TAKEOVER } from "../file-names.js";
import { ANSWER_MS, createExclusively, namesIn, ownLockNames, PLAIN_FILE, removeAll } from "./lock-record.js";
import { mustAsk, parseMount, placeOf } from "./lock-rule.js";

const ANSWER_POLL_MS = 50;
/** Matches a record's name, and captures the name of its lock, the owner's pid and the owner's kernel. */
const RECORD = /^(lock-(\d+)-[0-9a-f]{12}\.sock)\.on-([\w-]+)$/;
const ELSEWHERE =
  "runs in a sandbox, behind another mount, on another machine, or across the boundary of a virtual machine such as " +
  "Docker Desktop's";

/** A lock whose owner may be alive even if its socket accepts no connection. */
export interface DoubtfulLock {
  readonly directory: string;
  /** The file names of the lock's socket and of its record. */
  readonly name: string;
  readonly record: string;
  readonly pid: number;
  readonly platform: string;
  readonly isOfThisKernel: boolean;
}

/** Applies lock-rule.ts to the records among a directory's names. */
export async function doubtfulLocksIn(directory: string, names: readonly string[]): Promise<DoubtfulLock[]> {
  const locks: DoubtfulLock[] = [];
  for (const record of names) {
    const [, name, pid, kernel] = RECORD.exec(record) ?? [];
    if (name === undefined || kernel === undefined || ownLockNames().has(name)) continue;
    const owner = { kernel, mount: parseMount(await readRecord(join(directory, record))) };
    const here = placeOf(directory);
    if (!mustAsk(owner, here, names.includes(name))) continue;
    const platform = kernel.replace(/-.*/, "");
    locks.push({ directory, name, record, pid: Number(pid), platform, isOfThisKernel: kernel === here.kernel });
  }
  return locks;
}

/** Resolves to null if the record is unreadable, as another user's is. A record that has vanished counts as empty. */
function readRecord(file: string): Promise<string | null> {
  const flag = constants.O_RDONLY | PLAIN_FILE;
  return fs.readFile(file, { encoding: "utf8", flag }).catch((error: unknown) => (isAbsence(error) ? "" : null));
}

/** A doubtful lock with the file names of this contender's question (`ask`) and of the owner's answer (`yes`). */
interface Question extends DoubtfulLock {
  readonly ask: string;
  readonly yes: string;
}

const isAnswered = ({ yes }: Question, files: readonly string[]): boolean => files.includes(yes);

/**
 * An owner that releases its lock removes the socket, the record and the question. All three must be gone, because a
 * missing record alone may be the work of a cleaner of temporary files.
 */
const isUnreleased = ({ name, record, ask }: Question, files: readonly string[]): boolean =>
  files.includes(name) || files.includes(record) || files.includes(ask);

/** Receives a sentence for the log when a contender begins to wait for an answer. Default: a process warning. */
export type OnWait = (message: string) => void;

/** Whether the socket of a lock accepts a connection. */
type AcceptsConnection = (lock: DoubtfulLock) => Promise<boolean>;

/**
 * Asks the owners of the doubtful locks, and removes those locks if none answers in time. It
 * asks in all directories of a node at once, so that a start waits only once.
 * @throws DirectoryLockedError if an owner answers; DiskFailedError if a lock cannot be removed; the disk's error if
 * a question cannot be written
 */
export async function removeSilentLocks(
  directory: string,
  acceptsConnection: AcceptsConnection,
  onWait: OnWait = emitWarning,
): Promise<void> {
  const { clock } = realRuntime();
  const questions = await questionsFor(directory, acceptsConnection);
  const throwIfOwnerIsAlive = async (): Promise<void> => {
    const answered = await findQuestion(questions, isAnswered);
    // An owner writes its record before it publishes its socket, so one that was only starting may accept connections
    // by now. Test that before reporting an answer, whose error would wrongly say that the owner is out of reach.
    for (const question of questions) {
      if (await acceptsConnection(question)) throw new DirectoryLockedError(directory, question.pid);
    }
    if (answered !== undefined) throw lockedElsewhere(directory, answered);
  };

  try {
    for (const question of questions) createExclusively(join(question.directory, question.ask));
    if (questions[0] !== undefined) onWait(reasonToWait(directory, questions[0]));

    // Wait until the deadline, or until all owners have released their locks.
    const deadlineMs = clock.now() + ANSWER_MS;
    while (clock.now() < deadlineMs) {
      const unreleased = await findQuestion(questions, isUnreleased);
      if (unreleased === undefined) break;
      await clock.sleep(ANSWER_POLL_MS);
      await throwIfOwnerIsAlive();
    }

    // Remove the locks, and only then check for an answer once more; `LockRecord` does the two in the opposite order.
    for (const question of questions) {
      await markTakeover(question);
      await removeFileOf(question, question.name);
      await removeFileOf(question, question.record);
    }
    await throwIfOwnerIsAlive();
  } finally {
    await removeAll(questions.flatMap((each) => [join(each.directory, each.ask), join(each.directory, each.yes)]));
  }
}

/** Returns a question for each doubtful lock, in any directory of the node, whose socket accepts no connection. */
async function questionsFor(directory: string, acceptsConnection: AcceptsConnection): Promise<Question[]> {
  const id = randomBytes(6).toString("hex");
  const questions: Question[] = [];
  for (const each of await directoriesOfNode(directory)) {
    for (const lock of await doubtfulLocksIn(each, await namesIn(each))) {
      const isHeld = await acceptsConnection(lock);
      // directory-lock.ts has already tried the sockets in `directory`, but may have failed by accident, as with
      // EMFILE. A held lock in another directory needs no question, and is reported when that directory is locked.
      if (isHeld && each === directory) throw new DirectoryLockedError(directory, lock.pid);
      if (!isHeld) questions.push({ ...lock, ask: `${lock.name}.ask-${id}`, yes: `${lock.name}.yes-${id}` });
    }
  }
  return questions;
}

/**
 * Returns the first question that `matches`, given the files in its directory. It lists the directory, because a mount
 * may cache the lookup of a single name.
 */
async function findQuestion(
  questions: readonly Question[],
  matches: (question: Question, files: readonly string[]) => boolean,
): Promise<Question | undefined> {
  for (const question of questions) {
    const files = await fs.readdir(question.directory);
    if (matches(question, files)) return question;
  }
  return undefined;
}

/**
 * A silent owner may be stuck in a write, which nothing can recall. So whichever process opens the log next must move
 * it out of that write's reach (../open.ts). The mark tells it so, also if this process dies first, or only reads.
 */
async function markTakeover({ directory, name }: DoubtfulLock): Promise<void> {
  const hasLog = parseNames(await namesIn(directory)).segments.length > 0;
  if (!hasLog) return;
  try {
    createExclusively(join(directory, name + TAKEOVER));
  } catch (error) {
    // Another contender has marked it.
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
}

/** The removal is what stops an owner that was only paused, so a start must not go on without it. */
async function removeFileOf({ directory, pid, platform }: DoubtfulLock, name: string): Promise<void> {
  const file = join(directory, name);
  try {
    await retrying.rm(file, { force: true });
  } catch (error) {
    if (isDiskFull(error)) throw error;
    const remedy = `make sure that it has exited, and remove the file ${file} from the system that it ran on`;
    noteDiagnosis(
      error as Error,
      `process ${pid} on ${platform} has left a lock that cannot be removed here; ${remedy}`,
    );
    await diagnose(error as Error);
    throw new DiskFailedError(directory, error);
  }
}

function reasonToWait(directory: string, { pid, platform }: DoubtfulLock): string {
  return (
    `waiting up to ${ANSWER_MS / 1000} s for process ${pid} on ${platform} to answer, because it has not released ` +
    `${directory}, and may still run in a sandbox, behind another mount or on another machine`
  );
}

function lockedElsewhere(directory: string, { pid, platform }: DoubtfulLock): DirectoryLockedError {
  const error = new DirectoryLockedError(directory, pid);
  const message =
    `the data directory ${directory} is in use by process ${pid} on ${platform}, which ${ELSEWHERE}; ` +
    'not even a shared store can be opened from both sides, so run this beside that process, as with "docker exec", ' +
    "or stop it first; never delete the lock file, because two writers destroy the data";
  // Replace the usual message, also in the stack trace, which repeats it.
  const stack = error.stack?.replace(error.message, () => message);
  return Object.assign(error, { stack, message });
}

/** Whether the lock's owner has answered a question, and cannot be reached through a socket. */
export function isLockedElsewhere(error: DirectoryLockedError): boolean {
  return error.message.includes(ELSEWHERE);
}

/** Returns a node's directory and those of its groups, or only `directory` if it belongs to no node. */
async function directoriesOfNode(directory: string): Promise<string[]> {
  const node = [directory, dirname(directory)].find((path) => existsSync(join(path, "node.json")));
  if (node === undefined) return [directory];
  return [node, ...(await namesIn(node)).map((name) => join(node, name))];
}

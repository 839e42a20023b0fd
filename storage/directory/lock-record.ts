// Makes the directory lock (directory-lock.ts) work between processes that share the files but not the sockets, such as
// a Mac and the virtual machine of Docker Desktop. Each finds the other's socket refusing or missing, as after a crash.
//
// So a file beside each lock, the record, says where the owner runs: its name gives the kernel, and its content the
// mount. If lock-rule.ts finds that the owner may be alive, a contender leaves a question beside the lock, and the
// owner answers by renaming that file:
//
//   lock-7-3fa1.sock.on-linux-<boot id>    the record
//   lock-7-3fa1.sock.ask-<random>          a question, which the owner renames to
//   lock-7-3fa1.sock.yes-<random>          the answer
//
// Without an answer the contender removes the lock and its record. The owner may only have been blocked, so after a
// pause it checks both before it writes again (`isTakenOver`).

import { randomBytes } from "node:crypto";
import {
  constants,
  existsSync,
  lstatSync,
  readdirSync,
  realpathSync,
  renameSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join } from "node:path";

import {
  backgroundRuntime,
  DirectoryLockedError,
  emitWarning,
  getOrMake,
  processWide,
  realRuntime,
  timeOfDay,
  type Runtime,
  type TimerHandle,
} from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { diagnose } from "./diagnosis.js";
import { DiskFailedError, isAbsence, isDiskFull, noteDiagnosis } from "../errors.js";
import { inheritOwner } from "./file-owner.js";
import { formatMount, mustAsk, parseMount, placeOf } from "./lock-rule.js";

/** An owner checks for questions this often. */
const POLL_MS = 1000;
/** If an owner has not checked for this long, it was paused, and must check before it writes. */
const OVERDUE_MS = 2000;
/** A contender waits this long for an answer. */
const ANSWER_MS = 4000;
const ANSWER_POLL_MS = 50;

/** With these flags, opening a file fails if it is a symbolic link, and does not block if it is a named pipe. */
const PLAIN_FILE = constants.O_NOFOLLOW | constants.O_NONBLOCK;

const RECORD = /^(lock-(\d+)-[0-9a-f]{12}\.sock)\.on-([\w-]+)$/;
/** Matches records, questions and answers. */
export const BESIDE_LOCK: RegExp = /^lock-\d+-[0-9a-f]{12}\.sock\.(on|ask|yes)-/;
const ELSEWHERE =
  "runs in a sandbox, behind another mount, on another machine, or across the boundary of a virtual machine such as " +
  "Docker Desktop's";

/**
 * The names of this process's sockets. The pid in a name proves nothing, because a process in another container may
 * have it too.
 */
export const ownNames = (): Set<string> => processWide("directoryLocks", () => new Set());

/** The records of the locks that this module has taken, by the paths of their directories. */
const records = new Map<string, Set<LockRecord>>();

/**
 * Whether this thread's lock on `directory`, an absolute path, may have been taken over. Call it just before a write,
 * with no `await` in between.
 */
export function isTakenOver(directory: string): boolean {
  for (const record of records.get(directory) ?? []) if (record.isTakenOver()) return true;
  return false;
}

/** A moment by two clocks. The monotonic one stands still while a machine is suspended, and the other can be set. */
interface Moment {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

// ---- the owner's side -----------------------------------------------------------------------------------------------

/** Keeps the record of one lock in place, and answers questions until `close` is called. */
export class LockRecord {
  readonly #directory: string;
  /** The directory's path with and without symbolic links. */
  readonly #paths: string[];
  readonly #lockName: string;
  readonly #recordName: string;
  readonly #recordContent: string;
  /** A full disk can prevent the record, and its absence then says nothing about a contender. */
  #hasWrittenRecord = false;
  /** A full disk can also leave the record empty, and a contender behind another mount would then not ask. */
  #hasWrittenContent = false;
  readonly #runtime: Runtime = backgroundRuntime();
  #timer: TimerHandle | undefined;
  /** The start time of the last complete check, which is one that answered all questions or found none. */
  #checkedAt: Moment;
  /** "ended" means that the lock was released, or has vanished without a takeover. Only a "held" lock is checked. */
  #state: "new" | "held" | "taken over" | "ended" = "new";

  /** Writes the record. Create the lock's file after that, so that no contender finds it without its record. */
  constructor(directory: string, lock: string) {
    this.#directory = directory;
    this.#paths = [directory];
    this.#lockName = lock;
    const { kernel, mount } = placeOf(directory);
    this.#recordName = `${lock}.on-${kernel}`;
    this.#recordContent = formatMount(mount);
    this.#checkedAt = this.#now();
    this.#writeRecord();
  }

  /** Call it once the lock's file exists. */
  start(): void {
    this.#state = "held";
    this.#paths.push(realpathSync(this.#directory));
    for (const path of this.#paths) getOrMake(records, path, () => new Set()).add(this);
    this.#schedule();
  }

  /** Whether the lock or its record has vanished during a pause that was long enough for a contender to take over. */
  isTakenOver(): boolean {
    if (this.#msSinceCheck() >= OVERDUE_MS) this.#answerAndCheck();
    return this.#state === "taken over";
  }

  /** Call it after the lock's file has been removed. */
  async close(): Promise<void> {
    this.#state = "ended";
    if (this.#timer !== undefined) this.#runtime.clock.clearTimeout(this.#timer);
    for (const path of this.#paths) {
      records.get(path)?.delete(this);
      if (records.get(path)?.size === 0) records.delete(path);
    }
    const names = (await namesIn(this.#directory)).filter((name) => name.startsWith(`${this.#lockName}.`));
    await removeAll(names.map((name) => join(this.#directory, name)));
  }

  #now(): Moment {
    return { monotonicMs: this.#runtime.clock.now(), wallMs: timeOfDay(this.#runtime) };
  }

  #msSinceCheck(): number {
    const { monotonicMs, wallMs } = this.#now();
    return Math.max(monotonicMs - this.#checkedAt.monotonicMs, wallMs - this.#checkedAt.wallMs);
  }

  /**
   * Polls every `POLL_MS`. The polls may overlap: if one is stuck behind other work in Node's thread pool, a later one
   * must still start, notice that a check is overdue, and answer synchronously.
   */
  #schedule(): void {
    if (this.#state !== "held") return;
    this.#timer = this.#runtime.clock.setTimeout(() => {
      void this.#poll();
      if (!this.#hasWrittenContent) void this.#retryRecordContent();
      this.#schedule();
    }, POLL_MS);
  }

  /** The usual check is asynchronous, so that a slow disk does not block the event loop. */
  async #poll(): Promise<void> {
    if (this.#msSinceCheck() >= OVERDUE_MS) return this.#answerAndCheck();
    const beganAt = this.#now();
    const names = await namesIn(this.#directory);
    const isQuiet =
      names.includes(this.#lockName) && names.includes(this.#recordName) && this.#questionsIn(names).length === 0;
    if (!isQuiet) {
      this.#answerAndCheck();
    } else if (beganAt.monotonicMs > this.#checkedAt.monotonicMs) {
      // A later check may have finished first, and its time must not be replaced by this older one.
      this.#checkedAt = beganAt;
    }
  }

  /**
   * Answers the questions, and only then checks the lock. A contender removes the lock, and only then checks for an
   * answer. So at least one of the two notices the other. It is synchronous, so that no callback can block in between.
   */
  #answerAndCheck(): void {
    if (this.#state !== "held") return;
    const beganAt = this.#now();
    try {
      for (const question of this.#questionsIn(readdirSync(this.#directory))) this.#reply(question);
      const names = readdirSync(this.#directory);
      if (!names.includes(this.#lockName)) {
        this.#onLockGone();
      } else if (!names.includes(this.#recordName)) {
        this.#onRecordGone();
      }
    } catch (error) {
      // After an error such as EMFILE, questions may be unanswered. `#checkedAt` stays, so the next write checks again.
      if (!isAbsence(error)) return this.#checkWithoutListing();
      // Otherwise the whole directory is gone, which file-watch.ts reports.
    }
    this.#checkedAt = beganAt;
  }

  /** Unlike a listing, this needs no file descriptor. */
  #checkWithoutListing(): void {
    if (isMissing(join(this.#directory, this.#lockName))) {
      this.#onLockGone();
    } else if (isMissing(join(this.#directory, this.#recordName))) {
      this.#onRecordGone();
    }
  }

  /**
   * Whether a contender may have given up waiting for an answer. Up to `POLL_MS` of its wait may have passed before
   * this process was paused.
   */
  #wasPausedForLong(): boolean {
    return this.#msSinceCheck() > ANSWER_MS - POLL_MS;
  }

  /**
   * Without a long pause, no contender can have removed the lock, because this owner would have answered. Another
   * program has, such as a cleaner of temporary files. This record then ends, and file-watch.ts takes a new lock.
   */
  #onLockGone(): void {
    this.#state = this.#wasPausedForLong() ? "taken over" : "ended";
  }

  /**
   * After a long pause, a missing record alone means a takeover: a sandbox may hide this owner's socket from a
   * contender, which can then remove only the record. In any other case, the record is just written again.
   */
  #onRecordGone(): void {
    if (!this.#hasWrittenRecord || !this.#wasPausedForLong()) return this.#writeRecord();
    this.#state = "taken over";
    try {
      // Remove the socket's file too, because server/shared/ tries to get a new lock only if that file is missing.
      unlinkSync(join(this.#directory, this.#lockName));
    } catch {
      // The state alone stops the writes.
    }
  }

  #questionsIn(names: readonly string[]): string[] {
    return names.filter((name) => name.startsWith(`${this.#lockName}.ask-`));
  }

  #reply(question: string): void {
    try {
      renameSync(join(this.#directory, question), join(this.#directory, question.replace(".ask-", ".yes-")));
    } catch {
      // The contender has withdrawn its question, or else the next check tries again.
    }
  }

  #writeRecord(): void {
    const file = join(this.#directory, this.#recordName);
    try {
      create(file, this.#recordContent);
      this.#hasWrittenContent = true;
    } catch {
      // A full disk must not prevent a start. The next check tries again.
      this.#hasWrittenContent = false;
    }
    this.#hasWrittenRecord = existsSync(file);
  }

  /** It never creates the file, because a missing record may be the only sign of a takeover. */
  async #retryRecordContent(): Promise<void> {
    try {
      await fs.writeFile(join(this.#directory, this.#recordName), this.#recordContent, {
        flag: constants.O_WRONLY | PLAIN_FILE,
      });
      this.#hasWrittenContent = true;
    } catch {
      // The next check tries again.
    }
  }
}

// ---- the contender's side -------------------------------------------------------------------------------------------

/** A lock whose owner may be alive even if its socket accepts no connection. */
interface DoubtfulLock {
  readonly directory: string;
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
    if (name === undefined || kernel === undefined || ownNames().has(name)) continue;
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

/** Receives a sentence for the log when a contender begins to wait for an answer. Default: a process warning. */
export type OnWait = (message: string) => void;

/** Whether the socket of a lock accepts a connection. */
type Accepts = (lock: DoubtfulLock) => Promise<boolean>;

/**
 * Asks the owners of the doubtful locks, and removes those locks if none answers in time. It
 * asks in all directories of a node at once, so that a start waits only once.
 * @throws DirectoryLockedError if an owner answers; DiskFailedError if a lock cannot be removed; the disk's error if
 * a question cannot be written
 */
export async function removeSilentLocks(
  directory: string,
  accepts: Accepts,
  onWait: OnWait = emitWarning,
): Promise<void> {
  const { clock } = realRuntime();
  const questions = await questionsFor(directory, accepts);
  const throwIfOwnerIsAlive = async (): Promise<void> => {
    const answered = await findQuestionWithFile(questions, ["yes"]);
    // An owner writes its record before it publishes its socket, so one that was only starting may accept connections
    // by now. Test that before reporting an answer, whose error would wrongly say that the owner is out of reach.
    for (const question of questions) {
      if (await accepts(question)) throw new DirectoryLockedError(directory, question.pid);
    }
    if (answered !== undefined) throw lockedElsewhere(directory, answered);
  };

  try {
    for (const question of questions) create(join(question.directory, question.ask));
    if (questions[0] !== undefined) onWait(reasonToWait(directory, questions[0]));

    // Wait until the deadline, or until all owners have released their locks. An owner that does so removes its socket
    // ("name"), its record and the question. A missing record alone may be the work of a cleaner of temporary files.
    const deadlineMs = clock.now() + ANSWER_MS;
    while (
      clock.now() < deadlineMs &&
      (await findQuestionWithFile(questions, ["name", "record", "ask"])) !== undefined
    ) {
      await clock.sleep(ANSWER_POLL_MS);
      await throwIfOwnerIsAlive();
    }

    // Remove the locks, and only then check for an answer once more; `LockRecord` does the two in the opposite order.
    for (const question of questions) {
      await removeFileOf(question, question.name);
      await removeFileOf(question, question.record);
    }
    await throwIfOwnerIsAlive();
  } finally {
    await removeAll(questions.flatMap((each) => [join(each.directory, each.ask), join(each.directory, each.yes)]));
  }
}

/** Returns a question for each doubtful lock, in any directory of the node, whose socket accepts no connection. */
async function questionsFor(directory: string, accepts: Accepts): Promise<Question[]> {
  const id = randomBytes(6).toString("hex");
  const questions: Question[] = [];
  for (const each of await directoriesOfNode(directory)) {
    for (const lock of await doubtfulLocksIn(each, await namesIn(each))) {
      const isHeld = await accepts(lock);
      // directory-lock.ts has already tried the sockets in `directory`, but may have failed by accident, as with
      // EMFILE. A held lock in another directory needs no question, and is reported when that directory is locked.
      if (isHeld && each === directory) throw new DirectoryLockedError(directory, lock.pid);
      if (!isHeld) questions.push({ ...lock, ask: `${lock.name}.ask-${id}`, yes: `${lock.name}.yes-${id}` });
    }
  }
  return questions;
}

/** Returns the first question of which one of these files exists. It lists names, because a mount may cache lookups. */
async function findQuestionWithFile(
  questions: readonly Question[],
  files: readonly ("name" | "record" | "ask" | "yes")[],
): Promise<Question | undefined> {
  for (const question of questions) {
    const names = await fs.readdir(question.directory);
    if (files.some((file) => names.includes(question[file]))) return question;
  }
  return undefined;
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
  return Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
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

function namesIn(directory: string): Promise<string[]> {
  return fs.readdir(directory).catch(() => []);
}

function isMissing(file: string): boolean {
  try {
    lstatSync(file);
    return false;
  } catch (error) {
    return isAbsence(error);
  }
}

/**
 * Creates a file, and fails if the name exists. So it follows no symbolic link, by which the directory's owner could
 * make a process that runs as root overwrite any file.
 */
function create(file: string, content = ""): void {
  try {
    writeFileSync(file, content, { flag: "wx", mode: 0o600 });
  } catch (error) {
    // A full disk may have room for the file, but not for its content. The empty file stays, so it needs its owner too.
    if ((error as NodeJS.ErrnoException).syscall === "write") inheritOwner(file);
    throw error;
  }
  inheritOwner(file);
}

async function removeAll(files: readonly string[]): Promise<void> {
  await Promise.allSettled(files.map((file) => fs.unlink(file)));
}

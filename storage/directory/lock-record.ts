// Makes the directory lock (directory-lock.ts) work between kernels, such as a Mac and the virtual machine of Docker
// Desktop. They share the files, but each finds the other's sockets refusing, as if their owner had died.
//
// So an empty file beside each lock, the record, names the owner's kernel. If a lock refuses and its record names
// another kernel, a contender leaves a question beside it, and the owner answers by renaming that file:
//
//   lock-7-3fa1.sock.on-linux-<boot id>    the record
//   lock-7-3fa1.sock.ask-<random>          a question, which the owner renames to
//   lock-7-3fa1.sock.yes-<random>          the answer
//
// Without an answer the contender removes the lock, because a restart of the machine changes the boot id too. The owner
// may only have been blocked, so after a pause it looks at its lock before it writes again (`isTakenOver`).

import { randomBytes } from "node:crypto";
import { existsSync, lstatSync, readdirSync, realpathSync, renameSync, writeFileSync } from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join } from "node:path";

import {
  backgroundRuntime,
  DirectoryLockedError,
  getOrMake,
  readOrEmpty,
  realRuntime,
  timeOfDay,
  type Runtime,
  type TimerHandle,
} from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { isAbsence } from "../errors.js";
import { inheritOwner } from "./file-owner.js";

/** An owner looks for questions this often. */
const POLL_MS = 1000;
/** If an owner has not looked for this long, it was paused, and must look before it writes. */
const OVERDUE_MS = 2000;
/** A contender waits this long for an answer. Up to `POLL_MS` of that may pass before an owner's pause begins. */
const ANSWER_MS = 4000;
const ANSWER_POLL_MS = 50;

const RECORD = /^(lock-(\d+)-[0-9a-f]{12}\.sock)\.on-([\w-]+)$/;
/** Matches records, questions and answers. */
export const BESIDE_LOCK: RegExp = /^lock-\d+-[0-9a-f]{12}\.sock\.(on|ask|yes)-/;
const OTHER_KERNEL = "runs on another machine, or across the boundary of a virtual machine such as Docker Desktop's";

/** Returns the platform, and on Linux the boot id, which all containers of one kernel share. */
function ownKernel(): string {
  if (process.platform !== "linux") return process.platform;
  return `linux-${readOrEmpty("/proc/sys/kernel/random/boot_id").replaceAll(/[^\w-]/g, "")}`;
}

/** The records of the locks that this thread holds, by the paths of their directories. */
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

/** The owner's side. It keeps the record of one lock in place, and answers questions until `close` is called. */
export class LockRecord {
  readonly #directory: string;
  /** The directory's path with and without symbolic links. */
  readonly #paths: string[];
  readonly #lock: string;
  readonly #record: string;
  readonly #runtime: Runtime = backgroundRuntime();
  #timer: TimerHandle | undefined;
  /** When the last look began that left no question unanswered. */
  #lookedAt: Moment;
  #state: "new" | "held" | "taken over" | "ended" = "new";

  /** Writes the record. Create the lock's file after that, so that no contender finds it without its record. */
  constructor(directory: string, lock: string) {
    this.#directory = directory;
    this.#paths = [directory];
    this.#lock = lock;
    this.#record = `${lock}.on-${ownKernel()}`;
    this.#lookedAt = this.#now();
    this.#writeRecord();
  }

  /** Call it once the lock's file exists. */
  start(): void {
    this.#state = "held";
    this.#paths.push(realpathSync(this.#directory));
    for (const path of this.#paths) getOrMake(records, path, () => new Set()).add(this);
    this.#schedule();
  }

  /** Whether the lock has vanished during a pause of this process that was long enough for a contender to take it. */
  isTakenOver(): boolean {
    if (this.#msSinceLook() >= OVERDUE_MS) this.#answer();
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
    const names = (await namesIn(this.#directory)).filter((name) => name.startsWith(`${this.#lock}.`));
    await removeAll(names.map((name) => join(this.#directory, name)));
  }

  #now(): Moment {
    return { monotonicMs: this.#runtime.clock.now(), wallMs: timeOfDay(this.#runtime) };
  }

  #msSinceLook(): number {
    const { monotonicMs, wallMs } = this.#now();
    return Math.max(monotonicMs - this.#lookedAt.monotonicMs, wallMs - this.#lookedAt.wallMs);
  }

  /** The next look does not wait for this one, which may be queued behind the program's jobs in the thread pool. */
  #schedule(): void {
    if (this.#state !== "held") return;
    this.#timer = this.#runtime.clock.setTimeout(() => {
      void this.#poll();
      this.#schedule();
    }, POLL_MS);
  }

  /** The usual look is asynchronous, so that a slow disk does not block the event loop. */
  async #poll(): Promise<void> {
    if (this.#msSinceLook() >= OVERDUE_MS) return this.#answer();
    const beganAt = this.#now();
    const names = await namesIn(this.#directory);
    const isQuiet = names.includes(this.#lock) && names.includes(this.#record) && this.#questionsIn(names).length === 0;
    if (!isQuiet) this.#answer();
    else if (beganAt.monotonicMs > this.#lookedAt.monotonicMs) this.#lookedAt = beganAt;
  }

  /**
   * Answers the questions, and only then checks the lock. A contender removes the lock, and only then checks for an
   * answer. So at least one of the two notices the other. It is synchronous, so that no callback can block in between.
   */
  #answer(): void {
    if (this.#state !== "held") return;
    const beganAt = this.#now();
    try {
      for (const question of this.#questionsIn(readdirSync(this.#directory))) this.#reply(question);
      const names = readdirSync(this.#directory);
      if (!names.includes(this.#lock)) this.#onLockGone();
      else if (!names.includes(this.#record)) this.#writeRecord();
    } catch (error) {
      // file-watch.ts reports a directory that is gone. After another error, such as EMFILE, the next write looks
      // again.
      if (!isAbsence(error)) return this.#lookAtLockAlone();
    }
    this.#lookedAt = beganAt;
  }

  /** Unlike a listing, this needs no file descriptor. */
  #lookAtLockAlone(): void {
    try {
      lstatSync(join(this.#directory, this.#lock));
    } catch (error) {
      if (isAbsence(error)) this.#onLockGone();
    }
  }

  /** After a short pause, a cleaner of temporary files has removed the lock, and file-watch.ts takes it again. */
  #onLockGone(): void {
    this.#state = this.#msSinceLook() > ANSWER_MS - POLL_MS ? "taken over" : "ended";
  }

  #questionsIn(names: readonly string[]): string[] {
    return names.filter((name) => name.startsWith(`${this.#lock}.ask-`));
  }

  #reply(question: string): void {
    try {
      renameSync(join(this.#directory, question), join(this.#directory, question.replace(".ask-", ".yes-")));
    } catch {
      // The contender has withdrawn its question, or else the next look tries again.
    }
  }

  #writeRecord(): void {
    try {
      createEmpty(join(this.#directory, this.#record));
    } catch {
      // A full disk must not prevent a start. The next look tries again.
    }
  }
}

interface ForeignLock {
  readonly name: string;
  readonly record: string;
  readonly pid: number;
  readonly platform: string;
}

/** Returns the locks among a directory's names whose record names another kernel. */
export function foreignLocksIn(names: readonly string[]): ForeignLock[] {
  return names.flatMap((record) => {
    const [, name, pid, kernel] = RECORD.exec(record) ?? [];
    if (name === undefined || kernel === undefined || !names.includes(name) || kernel === ownKernel()) return [];
    return { name, record, pid: Number(pid), platform: kernel.replace(/-.*/, "") };
  });
}

interface Question extends ForeignLock {
  readonly directory: string;
  readonly ask: string;
  readonly yes: string;
}

/**
 * The contender's side. It asks the owners of the foreign locks, and removes those locks if none answers in time. It
 * asks in all directories of a node at once, so that a start waits only once.
 * @throws DirectoryLockedError if an owner answers; the disk's error if a question cannot be written
 */
export async function removeForeignLocks(directory: string): Promise<void> {
  const { clock } = realRuntime();
  const id = randomBytes(6).toString("hex");
  const questions: Question[] = [];
  for (const each of await directoriesOfNode(directory)) {
    for (const lock of foreignLocksIn(await namesIn(each)))
      questions.push({ ...lock, directory: each, ask: `${lock.name}.ask-${id}`, yes: `${lock.name}.yes-${id}` });
  }
  try {
    for (const question of questions) createEmpty(join(question.directory, question.ask));
    const deadlineMs = clock.now() + ANSWER_MS;
    while (clock.now() < deadlineMs && (await findWith(questions, "name")) !== undefined) {
      await clock.sleep(ANSWER_POLL_MS);
      await checkUnanswered(questions, directory);
    }
    for (const question of questions) await retrying.rm(join(question.directory, question.name), { force: true });
    await checkUnanswered(questions, directory);
    await removeAll(questions.map((each) => join(each.directory, each.record)));
  } finally {
    await removeAll(questions.flatMap((each) => [join(each.directory, each.ask), join(each.directory, each.yes)]));
  }
}

/** Returns the first question whose lock or answer exists. It lists the names, because a mount may cache lookups. */
async function findWith(questions: readonly Question[], file: "name" | "yes"): Promise<Question | undefined> {
  for (const question of questions)
    if ((await fs.readdir(question.directory)).includes(question[file])) return question;
  return undefined;
}

async function checkUnanswered(questions: readonly Question[], directory: string): Promise<void> {
  const owner = await findWith(questions, "yes");
  if (owner === undefined) return;
  const error = new DirectoryLockedError(directory, owner.pid);
  const message =
    `the data directory ${directory} is in use by process ${owner.pid} on ${owner.platform}, which ${OTHER_KERNEL}; ` +
    'not even a shared store can be opened from both sides, so run this beside that process, as with "docker exec", ' +
    "or stop it first; never delete the lock file, because two writers destroy the data";
  throw Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
}

/** Whether the lock's owner has answered from another kernel, and so cannot be reached through a socket. */
export function isLockedElsewhere(error: DirectoryLockedError): boolean {
  return error.message.includes(OTHER_KERNEL);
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

/** It follows no symbolic link, which root might otherwise find in another user's directory. */
function createEmpty(file: string): void {
  writeFileSync(file, "", { flag: "wx", mode: 0o600 });
  inheritOwner(file);
}

async function removeAll(files: readonly string[]): Promise<void> {
  await Promise.allSettled(files.map((file) => fs.unlink(file)));
}

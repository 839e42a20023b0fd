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
//
// This file is the owner's side, and doubtful-locks.ts the contender's.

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
import { join } from "node:path";

import {
  backgroundRuntime,
  getOrMake,
  processWide,
  timeOfDay,
  type Runtime,
  type TimerHandle,
} from "../../runtime/index.js";
import { isAbsence } from "../errors.js";
import { inheritOwner } from "./file-owner.js";
import { formatMount, placeOf } from "./lock-rule.js";

/** An owner checks for questions this often. */
const POLL_MS = 1000;
/** A contender waits this long for an answer. */
export const ANSWER_MS = 4000;
/** If an owner has not checked for this long, it was paused, and must check before it writes. */
const OVERDUE_MS = 2000;
/**
 * If an owner has not checked for longer than this, a contender may have given up waiting and taken over. It is less
 * than `ANSWER_MS`, because up to `POLL_MS` of the contender's wait may have passed before the owner was paused.
 */
const LONG_PAUSE_MS = ANSWER_MS - POLL_MS;

/** With these flags, opening a file fails if it is a symbolic link, and does not block if it is a named pipe. */
export const PLAIN_FILE: number = constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** Matches records, questions and answers. */
export const BESIDE_LOCK: RegExp = /^lock-\d+-[0-9a-f]{12}\.sock\.(on|ask|yes)-/;

/**
 * The file names of this process's locks, including those taken before a hot reload. The pid in a name proves
 * nothing, because a process in another container may have it too.
 */
export const ownLockNames = (): Set<string> => processWide("directoryLocks", () => new Set());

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

  #wasPausedForLong(): boolean {
    return this.#msSinceCheck() > LONG_PAUSE_MS;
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
    const mayBeTakeover = this.#hasWrittenRecord && this.#wasPausedForLong();
    if (!mayBeTakeover) return this.#writeRecord();

    this.#state = "taken over";
    try {
      // Remove the socket's file too, because server/embedded/shared/ tries to get a new lock only if that file is
      // missing.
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
      createExclusively(file, this.#recordContent);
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
export function createExclusively(file: string, content = ""): void {
  try {
    writeFileSync(file, content, { flag: "wx", mode: 0o600 });
  } catch (error) {
    // A full disk may have room for the file, but not for its content. The empty file stays, so it needs its owner too.
    if ((error as NodeJS.ErrnoException).syscall === "write") inheritOwner(file);
    throw error;
  }
  inheritOwner(file);
}

export async function removeAll(files: readonly string[]): Promise<void> {
  await Promise.allSettled(files.map((file) => fs.unlink(file)));
}

export function namesIn(directory: string): Promise<string[]> {
  return fs.readdir(directory).catch(() => []);
}

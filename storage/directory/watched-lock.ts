// A running node's lock is a file in its data directory. If another program deletes that file, a second process could
// open the directory. So file-watch.ts checks the lock periodically, and delays all writes while it is lost.

import { DirectoryLockedError, type DiskLock, type FileInspector } from "../../runtime/index.js";
import { joinPath } from "../paths.js";

const RESCUE = 'save its memory with "kvraft backup FILE" or backup() before you stop it';
const OTHER_WRITER = `another writer has changed the directory since, so this node repairs nothing; ${RESCUE}`;

/** A directory lock that notices the loss of its file, and can be taken again. */
export class WatchedLock implements DiskLock {
  readonly directory: string;
  file = "";
  /** While the lock is lost, nothing may be written. */
  isLost = false;
  /** Why the last attempt to take the lock again has failed, and what to do. */
  remedy: string | undefined;
  readonly #take: () => Promise<DiskLock>;
  readonly #inspector: FileInspector;
  #lock: DiskLock | undefined;
  /**
   * Whether the lock's file was a socket when it was created. It is undefined if the file could not be inspected even
   * then, and `check` then does nothing.
   */
  #isSocket: boolean | undefined;
  #retaking: Promise<void> | undefined;
  #isReleased = false;

  constructor(directory: string, take: () => Promise<DiskLock>, inspector: FileInspector) {
    this.directory = directory;
    this.#take = take;
    this.#inspector = inspector;
  }

  async adopt(lock: DiskLock): Promise<void> {
    this.file = joinPath(this.directory, this.#inspector.nameOf(lock));
    this.#isSocket ??= (await this.#inspector.stamp(this.file).catch(() => null))?.isSocket;
    this.#lock = lock;
    this.isLost = false;
    this.remedy = undefined;
  }

  /** Sets `isLost`. Only `retake` clears it, because another process may have come and gone. */
  async check(): Promise<void> {
    const lock = this.#lock;
    if (lock === undefined || this.#isSocket === undefined) return;
    const stamp = await this.#inspector.stamp(this.file).catch(() => undefined);
    if (stamp !== undefined && lock === this.#lock) this.isLost ||= stamp?.isSocket !== this.#isSocket;
  }

  /** Takes a lost lock again, and keeps it if `isUntouched`. That resolves to undefined if it cannot tell yet. */
  async retake(isUntouched: () => Promise<boolean | undefined>): Promise<void> {
    if (!this.isLost || this.#isReleased || this.remedy === OTHER_WRITER) return;
    await (this.#retaking ??= this.#retake(isUntouched).finally(() => (this.#retaking = undefined)));
  }

  async release(): Promise<void> {
    this.#isReleased = true;
    await this.#retaking;
    await this.#drop();
  }

  async #retake(isUntouched: () => Promise<boolean | undefined>): Promise<void> {
    try {
      await this.#drop();
      const lock = await this.#take();
      const verdict = await isUntouched().catch(() => undefined);
      if (verdict === true) return await this.adopt(lock);
      if (verdict === false) this.remedy = OTHER_WRITER;
      await lock.release();
    } catch (error) {
      this.remedy =
        error instanceof DirectoryLockedError
          ? `another writer, process ${error.pid}, has locked the directory, so this node repairs nothing; ${RESCUE}`
          : `this node keeps trying to lock the directory again (${(error as Error).message}); ${RESCUE}`;
    }
  }

  async #drop(): Promise<void> {
    const lock = this.#lock;
    this.#lock = undefined;
    await lock?.release();
  }
}

import { KeyMap } from "../../../../runtime/index.js";

/**
 * Detects an attempt of `Clerk.transaction` that is bound to conflict with its own clerk. An attempt reads all keys at
 * one revision. It is stale if it chose that revision while an earlier write of the clerk was pending, and has read
 * that write's key. Its commit would take a log entry and a sync only to fail. In the simulator, with 16 callers,
 * sparing those raises the commits a second from 37 to 45.
 */
export class StaleReads {
  isStale = false;
  /**
   * Maps a key to the revision that its read saw. It has only reads of the latest revision that waited for a write.
   *
   * This catches a race between the first reads of an attempt. The read of A waits for a write, and sees revision 8.
   * Meanwhile the read of B has returned revision 7, which becomes the attempt's revision. So A is read again at 7, and
   * may miss the write, although no write is pending any more.
   */
  #revisionsAfterWrite: KeyMap<number> | undefined;

  /**
   * Notes the read of a key at revision `at`, or at the latest revision if `at` is 0. `followsWrite` says whether the
   * read waits for an earlier write of that key by the same clerk.
   */
  track<T extends readonly [revision: number, ...unknown[]]>(
    key: string,
    at: number,
    followsWrite: boolean,
    read: Promise<T>,
  ): Promise<T> {
    const isAtFixedRevision = at !== 0;
    if (isAtFixedRevision) {
      const revisionAfterWrite = this.#revisionsAfterWrite?.get(key);
      const missesFinishedWrite = revisionAfterWrite !== undefined && at < revisionAfterWrite;
      if (followsWrite || missesFinishedWrite) this.isStale = true;
      return read;
    }

    // A read of the latest revision is never stale itself, but it may be repeated at an older revision.
    if (!followsWrite) return read;
    return read.then((found) => {
      const [revision] = found;
      this.#revisionsAfterWrite ??= new KeyMap();
      this.#revisionsAfterWrite.set(key, revision);
      return found;
    });
  }
}

import { KeyMap } from "../../../runtime/index.js";

/**
 * Detects an attempt of `Clerk.transaction` that is bound to conflict with its own clerk. An attempt reads all keys at
 * one revision. It is stale if it chose that revision while an earlier write of the clerk was pending, and has read
 * that write's key. Its commit would take a log entry and a sync only to fail.
 */
export class StaleReads {
  isStale = false;
  /**
   * For each key that was read at the latest revision after waiting for a write, the revision that the read saw. A
   * concurrent read may fix an older revision for the attempt, which then misses that write.
   */
  #seen: KeyMap<number> | undefined;

  /** Notes the read of a key at revision `at` (0: the latest). `followsWrite` says whether it waits for a write. */
  track<T extends readonly [revision: number, ...unknown[]]>(
    key: string,
    at: number,
    followsWrite: boolean,
    read: Promise<T>,
  ): Promise<T> {
    if (at !== 0) this.isStale ||= followsWrite || at < (this.#seen?.get(key) ?? 0);
    if (at !== 0 || !followsWrite) return read;
    return read.then((found) => {
      (this.#seen ??= new KeyMap()).set(key, found[0]);
      return found;
    });
  }
}

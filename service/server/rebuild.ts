// The repair of a replica whose state has diverged from the others': `Rsm.rebuild` (rsm.ts) replaces the state by a
// copy of another server's. This file has the types of that copy, and tells the apply loop which entries to skip.

import type { SnapshotBlob } from "../../runtime/index.js";

/** Another server's state after the entry `index`, in the format of a snapshot. */
export interface StateCopy {
  readonly index: number;
  readonly data: SnapshotBlob;
}

/**
 * Stands for the index of a copy that will never be installed, because the server is stopping or has failed. The apply
 * loop then skips all further entries, which must not be applied to the wrong state.
 */
export const NO_COPY = Infinity;

/**
 * Stores the bytes of the state after the entry `index`, in memory or in a file, and resolves to a blob that reads
 * them.
 */
export type CopyStore = (index: number, bytes: AsyncIterable<Uint8Array>) => Promise<SnapshotBlob>;

/** Resolves to a copy from beyond the entry `after`, however long that takes, or to null if the server is stopping. */
export type RebuildSource = (after: number) => Promise<StateCopy | null>;

/**
 * The replacement of a server's state by a copy, as the apply loop sees it. The loop first waits for the copy. The
 * server's own log is untouched, so the loop then passes over the entries that the copy already contains.
 */
export class Rebuild {
  /** Resolves once the state is replaced, and the log has reached it. */
  readonly done: Promise<void>;
  readonly #copyIndex: Promise<number>;
  readonly #onDone: () => void;
  #resolve = (): void => {};

  /** `copyIndex` resolves to the index of the copy once it is installed, or to `NO_COPY` if there will be none. */
  constructor(copyIndex: Promise<number>, onDone: () => void) {
    this.#copyIndex = copyIndex;
    this.#onDone = onDone;
    this.done = new Promise((resolve) => (this.#resolve = resolve));
  }

  /**
   * Resolves to whether the apply loop must skip `index`, because the copy already contains it. The loop calls this for
   * each entry or snapshot that the log delivers. It waits until the copy is installed, and ends the rebuild once
   * `index` has reached the copy's index.
   */
  async advanceTo(index: number): Promise<boolean> {
    const copyIndex = await this.#copyIndex;
    const hasReachedCopy = index >= copyIndex;
    if (hasReachedCopy) {
      this.#onDone();
      this.#resolve();
    }
    return index <= copyIndex;
  }
}

// A *rebuild* repairs a replica whose state has diverged from the others', by replacing the state with a copy of
// another server's. Meanwhile the server applies, proposes and answers nothing, but it still votes and stores entries.
//
// The apply loop (rsm.ts) first waits for the copy. The server's own log is untouched, so the loop then skips the
// entries that the copy already contains. The rebuild is over when the loop has reached the copy's index.

import { Internal, type SnapshotBlob } from "../../runtime/index.js";
import type { ReplicatedLog } from "../../consensus/index.js";
import type { StateAccess } from "./state-access.js";

/** Another server's state after the entry `index`, in the format of a snapshot. */
export interface StateCopy {
  readonly index: number;
  readonly data: SnapshotBlob;
}

/**
 * Stands for the index of a copy that will never be installed, because the server is stopping or has failed. The apply
 * loop then skips all further entries, which must not be applied to the wrong state.
 */
const NO_COPY = Infinity;

/**
 * Stores the bytes of the state after the entry `index`, in memory or in a file, and resolves to a blob that reads
 * them.
 */
export type CopyStore = (index: number, bytes: AsyncIterable<Uint8Array>) => Promise<SnapshotBlob>;

/** Resolves to a copy from beyond the entry `after`, however long that takes, or to null if the server is stopping. */
export type RebuildSource = (after: number) => Promise<StateCopy | null>;

/** What a rebuild needs from the apply loop. */
interface ApplyLoop {
  readonly log: ReplicatedLog;
  readonly access: StateAccess;
  lastApplied(): number;
  /** Returns a promise while a restore or a paused entry is changing the state. */
  unfinishedChange(): Promise<void> | null;
  abandonProposals(): void;
  install(copy: StateCopy): Promise<void>;
  fail(error: Error): void;
}

export class Rebuild {
  readonly #loop: ApplyLoop;
  #done: Promise<void> | null = null;
  #resolveDone = (): void => {};
  /** Resolves to the index of the copy once it is installed, or to `NO_COPY`. */
  #copyIndex = Promise.resolve(NO_COPY);

  constructor(loop: ApplyLoop) {
    this.#loop = loop;
  }

  /**
   * Resolves when the rebuild in progress is over, or is null. Readers wait for it: the state may be whole but wrong.
   */
  get done(): Promise<void> | null {
    return this.#done;
  }

  get isActive(): boolean {
    return this.#done !== null;
  }

  /** The server to which clients are redirected. This server may still lead for a moment, but must not name itself. */
  get otherLeader(): number | null {
    const { log } = this.#loop;
    const leader = log.leaderHint();
    return leader === log.id ? null : leader;
  }

  /**
   * Begins a rebuild, or joins the one in progress. The server never sends a snapshot of the wrong state, so take a new
   * one afterwards. The promise stays pending if the server stops.
   */
  start(source: RebuildSource): Promise<void> {
    if (this.#done === null) this.#loop.access.reportDivergence();
    // Test again, because a listener of that report could itself have begun a rebuild.
    if (this.#done === null) {
      this.#copyIndex = this.#replaceState(source);
      this.#done = new Promise((resolve) => (this.#resolveDone = resolve));
    }

    this.#loop.abandonProposals();
    // Abort the long reads that still use a view of the wrong state.
    this.#loop.access.endViews();
    return this.#done;
  }

  /**
   * The apply loop calls this for each entry or snapshot during a rebuild. It waits until the copy is installed, and
   * resolves to whether the loop must skip `index`.
   */
  async advanceTo(index: number): Promise<boolean> {
    const copyIndex = await this.#copyIndex;
    if (index >= copyIndex) {
      this.#done = null;
      this.#resolveDone();
    }
    return index <= copyIndex;
  }

  async #replaceState(source: RebuildSource): Promise<number> {
    const loop = this.#loop;
    const withholdWrongSnapshots = (): void => loop.log[Internal.withholdSnapshots]?.(loop.lastApplied());
    try {
      withholdWrongSnapshots();
      // A restore or a paused entry raises `lastApplied` when it finishes, and the state up to there is wrong too.
      while (loop.unfinishedChange() !== null) await loop.unfinishedChange();
      withholdWrongSnapshots();

      const copy = await source(loop.lastApplied());
      if (copy !== null) await loop.install(copy);
      return copy?.index ?? NO_COPY;
    } catch (error) {
      loop.fail(error as Error);
      return NO_COPY;
    }
  }
}

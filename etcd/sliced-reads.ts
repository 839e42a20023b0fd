// Runs read-only transactions on the node's replica in time slices, so that they do not block the event loop.
//
// Most reads finish in their first slice. A read that does not is *large*: it runs one more slice each time it gets a
// turn, and only a few large reads may be in progress at once. Many small reads can block the event loop too, since all
// that wait for one read barrier resume together. So the first slices also share a budget of work in each turn.

import { FairSlicer, Shares, turnsOf, type Runtime } from "../runtime/index.js";
import {
  changesToIndex,
  INDEXED_PER_SLICE,
  isFailed,
  RangeStepAt,
  readTxn,
  SLICE_WORK,
  StepKind,
} from "../kvraft/internal.js";
import type { Branches, EtcdTxnResult, NodeKVServer, KvStore } from "../kvraft/internal.js";
import { errorOfFailure } from "./errors.js";

/** Maximum large reads in progress. Each may hold the keys that it sorts, and a copy of the history. */
const MAX_LARGE_READS = 4;

/** The call for which a read runs. `holder` is its user, or else its address, for fair queuing. */
export interface Reader {
  readonly holder: string;
  readonly signal: AbortSignal;
}

/** The parts of `Replica` that the reads use. */
interface ReadSource {
  readonly server: NodeKVServer;
  readonly store: KvStore;
  readonly runtime: Runtime;
  whenReadable<T>(read: () => T | Promise<T>): T | Promise<T>;
}

/** A read as a generator. Each step runs one time slice, and the last step returns the result. */
type ReadSlices = ReturnType<typeof readTxn>;

/** A read whose first slice has run. */
interface StartedRead {
  readonly slices: ReadSlices;
  readonly firstStep: ReturnType<ReadSlices["next"]>;
}

/** It is a promise only if the read has to wait, so that most reads need no `await`. */
type Start = StartedRead | Promise<StartedRead>;

export class SlicedReads {
  readonly #replica: ReadSource;
  /** Bounds the work of the first slices in one turn of the event loop, and queues further reads. */
  readonly #firstSlices: FairSlicer;
  /** Queues the large reads for their next slice. Together they block the thread for one slice at a time. */
  readonly #laterSlices: FairSlicer;
  readonly #largeReads = new Shares(MAX_LARGE_READS);

  constructor(replica: ReadSource) {
    this.#replica = replica;
    this.#laterSlices = new FairSlicer(SLICE_WORK, turnsOf(replica.runtime.clock));
    this.#firstSlices = new FairSlicer(SLICE_WORK, turnsOf(replica.runtime.clock));
  }

  /** See `Replica.read`. */
  async run(txn: Branches, call: Reader | undefined, ignoresCompaction: boolean): Promise<EtcdTxnResult> {
    const holder = call?.holder ?? "";
    const { server, store } = this.#replica;
    const unindexed = server.access.isReadable && !isPointRead(txn) ? changesToIndex(store.view, txn) : 0;
    if (unindexed > 0) await this.#indexHistory(unindexed, call);

    let hasSlot = false;
    try {
      for (;;) {
        let read: Start | undefined = this.#startWhenReadable(txn, holder, ignoresCompaction);
        if (read instanceof Promise) read = await read;

        const isLarge = read.firstStep.done !== true;
        if (isLarge && !hasSlot) {
          hasSlot = this.#largeReads.tryTake(holder, 1);
          if (!hasSlot) {
            // Drop the read and start over later, so that it holds no memory while it waits for a slot.
            read = undefined;
            await this.#largeReads.take(holder, 1);
            hasSlot = true;
            continue;
          }
        }

        let step = read.firstStep;
        while (step.done !== true) {
          await this.pause(holder);
          call?.signal.throwIfAborted();
          step = read.slices.next();
        }
        if (isFailed(step.value)) throw errorOfFailure(step.value.failure);
        return step.value;
      }
    } finally {
      if (hasSlot) this.#largeReads.change(holder, -1);
    }
  }

  /** Adds about `count` changes to the history's index by key, for a read at an earlier revision. */
  async #indexHistory(count: number, call: Reader | undefined): Promise<void> {
    for (let left = count; left > 0; left -= INDEXED_PER_SLICE) {
      await this.pause(call?.holder ?? "");
      call?.signal.throwIfAborted();
      const slice = Math.min(Math.ceil(left), INDEXED_PER_SLICE);
      const hasMore = await this.#replica.whenReadable(() => this.#replica.store.history.index(slice));
      if (!hasMore) return;
    }
  }

  /** Waits for the holder's turn to run another slice. */
  pause(holder: string): Promise<void> {
    return this.#laterSlices.pauseFor(holder);
  }

  #startWhenReadable(txn: Branches, holder: string, ignoresCompaction: boolean): Start {
    return this.#replica.whenReadable<StartedRead>(() => this.#startOrDefer(txn, holder, ignoresCompaction));
  }

  /** Runs a read's first slice now, or in a later turn of the event loop if this turn's budget is spent. */
  #startOrDefer(txn: Branches, holder: string, ignoresCompaction: boolean): Start {
    if (!this.#firstSlices.isSpent || isPointRead(txn)) return this.#runFirstSlice(txn, ignoresCompaction);

    return new Promise((resolve) => {
      this.#firstSlices.deferFor(holder, () => {
        if (this.#replica.server.access.isReadable) {
          resolve(this.#runFirstSlice(txn, ignoresCompaction));
        } else {
          resolve(this.#startWhenReadable(txn, holder, ignoresCompaction));
        }
      });
    });
  }

  #runFirstSlice(txn: Branches, ignoresCompaction: boolean): StartedRead {
    const { store } = this.#replica;
    const view = ignoresCompaction ? { ...store.view, compacted: -1 } : store.view;
    const slices = readTxn(view, txn, isPointRead(txn) ? undefined : this.#firstSlices);
    return { slices, firstStep: slices.next() };
  }
}

/** Whether a transaction only gets one key at the latest revision, which takes constant time. */
function isPointRead([compares, success]: Branches): boolean {
  const step = compares.length === 0 && success.length === 1 ? success[0] : undefined;
  return step?.[0] === StepKind.range && step[RangeStepAt.rangeEnd] === "" && step[RangeStepAt.revision] === 0;
}

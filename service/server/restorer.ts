// Loads a snapshot into the state machine, for `Rsm` (rsm.ts). The snapshot is in memory or in a file, and the state
// machine may restore it synchronously or not. An error of the state machine becomes a StateMachineError.

import { Internal, type Runtime, type SnapshotBlob } from "../../runtime/index.js";
import { StoppedError } from "../errors.js";
import { openChunks, SnapshotChunks } from "../snapshot-chunks.js";
import type { Replicated } from "../state-machine.js";
import { failed } from "./machine-failure.js";

interface RestorerOptions {
  readonly machine: Replicated<never, unknown>;
  readonly runtime: Runtime;
  /** The size of the log, which is replayed after the snapshot. */
  readonly logBytes: () => number;
  readonly isStopped: () => boolean;
}

/** Where a snapshot comes from: this server's own storage, at its start, or another server. */
export type SnapshotOrigin = "own" | "received";

/** Passes a snapshot's chunks to the state machine. */
type RestoreMachine = (chunks: SnapshotChunks) => void | Promise<void>;
/** Throws the error that says which snapshot could not be restored. */
type Fail = (cause: unknown) => never;

export class Restorer {
  readonly #options: RestorerOptions;
  /** The snapshot that is being restored, once it is open. */
  #chunks: SnapshotChunks | null = null;

  constructor(options: RestorerOptions) {
    this.#options = options;
  }

  /** The part of the snapshot that the restore in progress has read, from 0 to 1. */
  get progress(): number {
    return this.#chunks?.progress ?? 0;
  }

  /** Restores a snapshot that ends with the entry `index`. Returns a promise, or null if it has finished already. */
  restore(data: SnapshotBlob, index: number, origin: SnapshotOrigin): Promise<void> | null {
    const { machine, runtime, logBytes } = this.#options;
    const restoreMachine: RestoreMachine = (chunks) => {
      this.#chunks = chunks;
      chunks.isOwnSnapshot = origin === "own";
      // Have the chunks check, as they are read, that the state and the log that follows it will fit into the heap.
      const makeHeapCheck = runtime[Internal.guardHeap];
      chunks[Internal.guardHeap](makeHeapCheck, logBytes);
      return machine.restore(chunks, index);
    };

    const name = origin === "own" ? "the snapshot this server starts with" : `the snapshot up to entry ${index}`;
    const fail: Fail = (cause) => {
      throw failed(`restore ${name}`, cause);
    };

    if (data.isInMemory) return this.#restoreFromMemory(data, restoreMachine, fail);
    return this.#restoreFromDisk(data, restoreMachine, fail);
  }

  /** Lets go of the snapshot, once its restore has finished. */
  end(): void {
    this.#chunks = null;
  }

  #restoreFromMemory(data: SnapshotBlob, restoreMachine: RestoreMachine, fail: Fail): Promise<void> | null {
    // The state machine's error may be thrown, or be a rejection.
    try {
      const chunks = new SnapshotChunks(data, this.#options.runtime);
      // Let the blob drop its bytes, which it does once a file holds them too. Then only `chunks` refers to them, and
      // frees them as the state grows.
      data.release();
      const restoring = restoreMachine(chunks);
      return restoring instanceof Promise ? restoring.catch(fail) : null;
    } catch (cause) {
      return fail(cause);
    }
  }

  #restoreFromDisk(data: SnapshotBlob, restoreMachine: RestoreMachine, fail: Fail): Promise<void> {
    const { machine, runtime, isStopped } = this.#options;
    const isStreamed = machine[Internal.streamsRestore] === true;
    const opened = openChunks(data, runtime, isStreamed);
    // Stopping the server closes the snapshot file, so a read error after that is no failure of the state machine.
    const onError = (cause: unknown): Promise<never> =>
      isStopped() ? Promise.reject(new StoppedError("this server was stopped")) : fail(cause);
    return opened.then(restoreMachine).then(() => data.release(), onError);
  }
}

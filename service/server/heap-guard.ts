// Makes a server whose state does not fit into the heap fail with a clear error, before V8 would run out of memory.
//
// The heap is checked only while the server is *loading*: from its start, or from the restore of a snapshot, until it
// has caught up with the log. The runtime does the measuring. This file tells it how much of the log is still to come.

import { Internal, type Runtime } from "../../runtime/index.js";
import type { ReplicatedLog } from "../../consensus/index.js";

export class HeapGuard {
  readonly #runtime: Runtime;
  readonly #status: ReplicatedLog["status"];
  readonly #logBytes: () => number;
  /** The runtime's check. It is set only while the server is loading. */
  #check: (() => void) | undefined;

  constructor(runtime: Runtime, status: ReplicatedLog["status"], logBytes: () => number) {
    this.#runtime = runtime;
    this.#status = status;
    this.#logBytes = logBytes;
  }

  /**
   * Starts the checks, if the runtime has them. The load begins after the entry `first`, which is 0 or a snapshot's.
   */
  beginLoad(first: number): void {
    const progress = (): number => {
      const { appliedIndex, lastIndex } = this.#status();
      return (appliedIndex - first) / (lastIndex - first);
    };
    // The check also needs the bytes of the log that are still to come. It cannot infer them from the heap's growth so
    // far, because the heap grows in jumps, whenever a batch of entries is decoded. An empty log has a progress of NaN,
    // which `|| 0` covers.
    const bytesLeft = (): number => this.#logBytes() * (1 - progress()) || 0;
    this.#check = this.#runtime[Internal.guardHeap]?.(progress, bytesLeft);
  }

  /** Whether the heap is being checked. It never is if the runtime has no heap check. */
  get isLoading(): boolean {
    return this.#check !== undefined;
  }

  /** @throws HeapTooSmallError if the server is loading, and the heap is about to overflow. */
  check(): void {
    this.#check?.();
  }

  endLoad(): void {
    this.#check = undefined;
  }
}

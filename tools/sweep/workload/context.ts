// The interface between a run and its simulated clients that use locks, watches and transactions. `Coordination`
// implements it.

import type { Clock } from "../../../runtime/index.js";
import type { Entry } from "../../../kvraft/internal.js";
import type { Mark } from "../marks.js";
import type { Resource } from "./resource.js";
import type { Invariant } from "../invariant-list.js";
import type { Sales } from "../invariants/sales.js";
import type { Transfers } from "../invariants/transfers.js";
import type { StoreModel } from "../invariants/reference-model.js";

/**
 * The state that workers and watchers share: the reference model to check against, and the callbacks for violations.
 */
export interface WorkloadContext {
  readonly clock: Clock;
  /** The model of a store that is not sharded. */
  readonly model: StoreModel;
  /** Returns the model of the store or shard that holds a key or a prefix. */
  modelOf(key: string): StoreModel;
  readonly transfers: Transfers;
  readonly sales: Sales;
  /** Resolves when clients should stop pausing between operations. */
  readonly hurried: Promise<void>;
  /** Whether the chaos phase is over. */
  isCalm(): boolean;
  /** Notes that a piece of the planned work is done. */
  onProgress(): void;
  mark(mark: Mark): void;
  fail(rule: Invariant, message: string): void;
  /** Reports an unexpected error from the product as a violation. */
  failBy(who: string, error: unknown): void;
  /** Like `failBy`, for a write that began at `sinceMs`, and that a full disk may therefore have refused. */
  failByWrite(who: string, error: unknown, sinceMs: number): void;
  /** Returns the resource that the lock of this name protects. `places` is the lock's number of permits. */
  resource(name: string, places: number): Resource;
  /** Checks that a list shows all keys of one revision, which is not older than the request. */
  checkList(prefix: string, found: { before: number; revision: number; entries: readonly Entry[] }): void;
  /** Checks an error saying that revision `from` is compacted and that `oldest` is the oldest available one. */
  checkCompacted(who: string, prefix: string, from: number, oldest: number): void;
}

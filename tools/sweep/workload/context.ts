import type { Clock } from "../../../runtime/index.js";
import type { Entry } from "../../../kvraft/internal.js";
import type { Mark } from "../marks.js";
import type { Resource } from "./resource.js";
import type { Invariant } from "../invariant-list.js";
import type { Transfers } from "../cluster/transfers.js";
import type { ReferenceModel } from "../invariants/reference-model.js";

/** The state that workers and watchers share: the reference model to check against, and the callbacks for violations. */
export interface WorkloadContext {
  readonly clock: Clock;
  readonly model: ReferenceModel;
  readonly transfers: Transfers;
  /** Resolves when nobody pauses any more. */
  readonly hurried: Promise<void>;
  /** Faults are over. */
  isCalm(): boolean;
  mark(mark: Mark): void;
  fail(rule: Invariant, message: string): void;
  /** An error came out of the code that ships. */
  failBy(who: string, error: unknown): void;
  /** What the lock of this name protects. */
  resource(name: string, places: number): Resource;
  /** A list shows all keys of one revision, which is none before the question. */
  checkList(prefix: string, found: { before: number; revision: number; entries: readonly Entry[] }): void;
  /** Somebody was told that the store has forgotten revision `from`, and begins with `oldest`. */
  checkCompacted(who: string, from: number, oldest: number): void;
}

// The dry run of an etcd transaction that deletes many keys.
//
// A transaction that fails is undone, and undoing deletes costs a step for each key. So no step should fail after many
// keys are deleted. The dry run goes through the steps first, without changing the store, and throws the `Abort` that a
// step would throw. writes.ts then runs the transaction.

import { KeyMap, mustPause, type Steps } from "../../../runtime/index.js";
import { DeleteStepAt, Failure, PutFlag, RangeStepAt, StepKind } from "../../etcd-commands.js";
import type { DeleteStep, EtcdStep, Int64, PutStep, RangeStep, TxnStep } from "../../etcd-commands.js";
import { sizeOf, type Item } from "../items/items.js";
import { MAX_EAGER_DELETES, type Keyspace } from "../keyspace.js";
import { boundsOfRange } from "./ranges.js";
import { abort, COPIED_BYTES_PER_WORK, rangeOf, WRITE_WORK, type TxnBudget } from "./txn-budget.js";
import { UntouchedKeys } from "./untouched-keys.js";

/** A put, a delete or a range. */
export type SimpleStep = Exclude<EtcdStep, TxnStep>;

/** What the dry run needs to know of a key. */
type KeyState = Pick<Item, "bytes" | "lease">;

/** Checking this many of the keys that the dry run has put against a range counts as 1 unit of work. */
const SCANNED_KEYS_PER_WORK = 16;

/** Returns whether the steps delete enough keys to need a dry run. Counting the keys is paid for from `budget`. */
export function* deletesManyKeys(steps: readonly SimpleStep[], { items }: Keyspace, budget: TxnBudget): Steps<boolean> {
  let total = 0;
  for (const step of steps) {
    if (mustPause()) yield;
    const deletesRange = step[0] === StepKind.delete && step[DeleteStepAt.rangeEnd] !== "";
    if (!deletesRange) continue;

    const count = items.countIn(...boundsOfRange(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd]));
    budget.spendCounting(count);
    total += count;
    if (total > MAX_EAGER_DELETES) return true;
  }
  return false;
}

/**
 * Models the store that each step would see, in two parts. `#untouched` has the stored keys that no earlier step has
 * put or deleted. `#written` has the keys that earlier steps have put.
 */
export class TxnDryRun {
  readonly #keys: Keyspace;
  readonly #budget: TxnBudget;
  readonly #maxValueBytes: number;
  readonly #untouched: UntouchedKeys;
  readonly #written = new KeyMap<KeyState>();

  constructor(keys: Keyspace, budget: TxnBudget, maxValueBytes: number) {
    this.#keys = keys;
    this.#budget = budget;
    this.#maxValueBytes = maxValueBytes;
    // A seek is a search from the root of the store's tree, as in a put, and is priced the same.
    const onSeek = (): void => budget.spendWork(WRITE_WORK);
    this.#untouched = new UntouchedKeys(keys.items.lazy(), onSeek);
  }

  *check(steps: readonly SimpleStep[]): Steps {
    for (const step of steps) {
      if (mustPause()) yield;
      if (step[0] === StepKind.put) {
        this.#put(step);
      } else if (step[0] === StepKind.delete) {
        yield* this.#delete(step);
      } else {
        // The step is a range. The real run reads it only if it is of the current revision, which 0 stands for.
        if (step[RangeStepAt.revision] === 0) yield* this.#read(step);
      }
    }
  }

  #put([, key, value, lease, flags]: PutStep): void {
    const old = this.#stateOf(key);
    const oldBytes = old?.bytes ?? 0;
    const keepsValue = (flags & PutFlag.ignoreValue) !== 0;
    const keepsLease = (flags & PutFlag.ignoreLease) !== 0;
    const returnsOld = (flags & PutFlag.prevKv) !== 0;

    // Each flag other than `prevKv` keeps something of the old key, which must therefore exist.
    const needsOld = (flags & ~PutFlag.prevKv) !== 0;
    if (needsOld && old === undefined) abort(Failure.keyNotFound);
    if (this.#hasEndedWithItsKey(lease)) abort(Failure.leaseNotFound);
    if (sizeOf(value) > Math.max(this.#maxValueBytes, oldBytes)) abort(Failure.valueTooLarge);

    this.#budget.spendWork(WRITE_WORK + (keepsValue ? oldBytes / COPIED_BYTES_PER_WORK : 0));
    if (returnsOld && old !== undefined) this.#budget.spendRow(key, oldBytes);

    this.#written.set(key, {
      bytes: keepsValue ? oldBytes : sizeOf(value),
      lease: keepsLease ? (old as KeyState).lease : lease,
    });
    this.#untouched.touch(...boundsOfRange(key, ""));
  }

  /**
   * Unlike in etcd, a key can have a TTL. The store then makes a lease for that key alone. Such a lease ends
   * when an earlier step deletes the key, or puts it without that lease.
   */
  #hasEndedWithItsKey(lease: Int64): boolean {
    const granted = this.#keys.leaseOf(lease);
    if (granted?.isDedicated !== true) return false;

    // The first key from "" on is the lease's only key. If it has none left, "" stands for a key that does not exist.
    const itsKey = granted.keyFrom("") ?? "";
    return this.#stateOf(itsKey)?.lease !== lease;
  }

  *#delete(step: DeleteStep): Steps {
    const [, start, rangeEnd] = step;
    if (step[DeleteStepAt.prevKv]) yield* this.#read(rangeOf(step));

    const bounds = boundsOfRange(start, rangeEnd);
    this.#budget.spendDelete(this.#untouched.countIn(...bounds));
    this.#untouched.touch(...bounds);

    this.#budget.spendWork(this.#written.size / SCANNED_KEYS_PER_WORK);
    for (const key of this.#written.keys()) {
      if (isInRange(key, start, rangeEnd)) this.#written.delete(key);
    }
  }

  /** Pays for the untouched keys that the range returns, and for all keys that earlier steps have put into it. */
  *#read(step: RangeStep): Steps {
    yield* this.#budget.readRows(this.#untouched, step);

    this.#budget.spendWork(this.#written.size / SCANNED_KEYS_PER_WORK);
    for (const [key, { bytes }] of this.#written) {
      if (!isInRange(key, step[RangeStepAt.key], step[RangeStepAt.rangeEnd])) continue;
      this.#budget.spendWork(1);
      this.#budget.spendRow(key, bytes);
    }
  }

  #stateOf(key: string): KeyState | undefined {
    return this.#written.get(key) ?? this.#untouched.get(key);
  }
}

/** As in etcd, a `rangeEnd` of "" means `start` alone, and "\0" means all keys from `start` on. */
function isInRange(key: string, start: string, rangeEnd: string): boolean {
  if (rangeEnd === "") return key === start;
  return key >= start && (rangeEnd === "\0" || key < rangeEnd);
}

// Read-only etcd transactions on one replica, outside of the log.
//
// A read first tries the live store, for one slice of work. If it does not finish, it starts over on a copy-on-write
// snapshot of the store, and pauses between slices. So it sees one revision however long it takes.
//
// A result of few keys is copied into rows. A result of many keys is not: it refers to the items in the store's memory,
// which a snapshot then protects from later writes. past-keys.ts has the view of an earlier revision.

import type { WorkBudget } from "../../../runtime/index.js";
import { BranchesAt, branchesOf, Failure, RangeFlag, RangeStepAt, StepKind, TxnStepAt } from "../../etcd-commands.js";
import type {
  Branches,
  EtcdStep,
  EtcdTxnResult,
  Failed,
  RangeResult,
  RangeStep,
  StepResult,
  TxnStep,
} from "../../etcd-commands.js";
import { PastChanges } from "../history/change-log.js";
import type { VisibleItems } from "../item-map.js";
import type { ItemRefs } from "../item-refs.js";
import type { StoreView } from "../reads.js";
import { keysAt, SCAN_WORK } from "./past-keys.js";
import { boundsOfRange, choosePath, etcdRowOf, findRange, isKeysOnly, type Keys, type Work } from "./ranges.js";

/** One slice visits this many keys, which takes a few milliseconds. */
export const SLICE_WORK = 8192;
/** One read copies at most this many keys into rows, which spares a small read the snapshot. */
export const MAX_COPIED_ROWS = 128;

const NO_CHANGES = new PastChanges();

/** References to the store's items, which no later write changes. */
export interface FoundItems {
  readonly items: ItemRefs;
  readonly keysOnly: boolean;
}

/** The result of a range in `readTxn`. If the read has found many keys, it has `found` in place of its rows. */
export type LocalRangeResult = readonly [...RangeResult, found?: FoundItems];

/** The state that one read sees. */
interface Source {
  readonly keys: Keys;
  readonly revision: number;
  /** The oldest revision that can be read. */
  readonly oldest: number;
  /** The part of the history that is needed to go back to the earliest revision that this transaction asks for. */
  readonly changes: PastChanges;
  /** The number of keys that the read has found so far, in all of its ranges. */
  keysFound: number;
}

/**
 * Runs a transaction that has only ranges and nested transactions. The generator yields between slices, and the caller
 * may apply commands in between. The read sees the store as it is at the first call of `next`. That call is charged to
 * `budget`.
 */
export function* readTxn(
  view: StoreView,
  txn: Branches,
  budget?: WorkBudget,
): Generator<void, EtcdTxnResult | Failed, void> {
  const { compacted, history, items, revision } = view;
  // The history begins with the changes of revision `history.oldest`. Undoing those too gives the revision before it.
  const oldest = Math.max(compacted, history.oldest - 1);
  const earliestRead = earliestRevisionRead(txn, oldest, revision);
  const changes = earliestRead < revision ? history.after(earliestRead) : NO_CHANGES;
  const live = { keys: keysOf(items), revision, oldest, changes, keysFound: 0 };
  budget?.spend(changes.length * SCAN_WORK);

  if (!isSurelyLarge(items, txn)) {
    const result = runOneSlice(run(live, txn), budget);
    if (result !== undefined) {
      if (live.keysFound > MAX_COPIED_ROWS) protectFromWrites(items);
      return result;
    }
  }

  // The read is too large for one slice, so start over on a snapshot.
  const work = run({ ...live, keys: keysOf(items.copy()), keysFound: 0 }, txn);
  for (;;) {
    yield;
    const result = runOneSlice(work);
    if (result !== undefined) return result;
  }
}

/**
 * Keeps the items to which a result refers unchanged. Taking a snapshot makes later writes copy the store's memory
 * instead of changing it. The snapshot itself is not needed.
 */
function protectFromWrites(items: StoreView["items"]): void {
  items.copy();
}

/** Returns the lowest revision, from `oldest` on, that a range in any branch asks for, and at most `current`. */
function earliestRevisionRead(txn: Branches, oldest: number, current: number): number {
  let earliest = current;
  for (const step of rangesIn([...txn[BranchesAt.success], ...txn[BranchesAt.failure]])) {
    // A revision of 0 stands for the current one.
    const wanted = step[RangeStepAt.revision];
    if (wanted > 0 && wanted >= oldest) earliest = Math.min(earliest, wanted);
  }
  return earliest;
}

/**
 * Whether a transaction is one range that visits more keys than a slice does, so that a try on the live store would be
 * wasted.
 */
function isSurelyLarge(items: VisibleItems, [compares, successSteps]: Branches): boolean {
  const step = successSteps[0];
  const hasOneStep = compares.length === 0 && successSteps.length === 1;
  if (!hasOneStep || step?.[0] !== StepKind.range) return false;

  const [, key, rangeEnd, limit] = step;
  const isOneKey = rangeEnd === "";
  const hasSmallLimit = limit > 0 && limit <= SLICE_WORK;
  const isCountOnly = (step[RangeStepAt.flags] & RangeFlag.countOnly) !== 0;
  if (isOneKey || hasSmallLimit || isCountOnly) return false;
  return items.countIn(...boundsOfRange(key, rangeEnd)) > SLICE_WORK;
}

/**
 * Returns a view whose items decode their values only on demand. It iterates with `scanFrom`, which yields null for
 * keys that are deleted but not freed yet. A revoked lease can leave many of those, and skipping them must count as
 * work.
 */
function keysOf(visible: VisibleItems): Keys {
  const items = visible.lazy();
  return {
    get: (key) => items.get(key),
    from: (key) => items.scanFrom(key),
    countIn: (from, to) => items.countIn(from, to),
  };
}

/** Runs one slice, and returns the result if the work is done. */
function runOneSlice<T>(work: Work<T>, budget?: WorkBudget): T | undefined {
  for (let done = 0; done < SLICE_WORK;) {
    const next = work.next();
    if (next.done === true) return next.value;

    // Each yield costs one more unit, so that a long series of yields of 0 also ends the slice.
    const cost = next.value + 1;
    done += cost;
    budget?.spend(cost);
  }
  return undefined;
}

function rangesIn(steps: readonly EtcdStep[]): RangeStep[] {
  return steps.flatMap((step) => {
    if (step[0] === StepKind.txn) return rangesIn([...step[TxnStepAt.success], ...step[TxnStepAt.failure]]);
    return step[0] === StepKind.range ? [step] : [];
  });
}

function* run(source: Source, txn: Branches): Work<EtcdTxnResult | Failed> {
  const path: boolean[] = [];
  yield* choosePath(source.keys, txn, path);
  return yield* runBranch(source, txn, path.reverse());
}

/** `path` has the outcomes of the comparisons of this and the later transactions, with the next one at its end. */
function* runBranch(source: Source, [, success, failure]: Branches, path: boolean[]): Work<EtcdTxnResult | Failed> {
  const { oldest, revision } = source;
  const succeeded = path.pop() as boolean;
  // A read-only transaction has no puts or deletes.
  const steps = (succeeded ? success : failure) as readonly (RangeStep | TxnStep)[];
  const results: StepResult[] = [];
  for (const step of steps) {
    if (step[0] === StepKind.txn) {
      const result = yield* runBranch(source, branchesOf(step), path);
      if ("failure" in result) return result;
      results.push(result);
      continue;
    }

    const at = step[RangeStepAt.revision] || revision;
    if (at > revision) return { failure: Failure.futureRevision };
    if (at < oldest) return { failure: Failure.compacted };
    let { keys } = source;
    if (at !== revision) {
      const [from, to] = boundsOfRange(step[RangeStepAt.key], step[RangeStepAt.rangeEnd]);
      keys = yield* keysAt(keys, source.changes, at, from, to);
    }

    const [items, more, count] = yield* findRange(keys, step);
    const keysOnly = isKeysOnly(step);
    source.keysFound += items.length;
    // Once the read has found many keys, a result has no rows (null), and a fifth field refers to the items instead.
    const result: LocalRangeResult =
      source.keysFound > MAX_COPIED_ROWS
        ? [revision, null, more, count, { items, keysOnly }]
        : [revision, items.map((item) => etcdRowOf(item, keysOnly)), more, count];
    results.push(result as RangeResult);
    yield 1;
  }
  return [revision, succeeded, results];
}

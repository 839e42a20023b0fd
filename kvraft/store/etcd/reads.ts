// Read-only etcd transactions on one replica, outside of the log.
//
// A read first tries the live store, for one slice of work. If it does not finish, it starts over on a copy-on-write
// snapshot of the store, and pauses between slices. So it sees one revision however long it takes.
//
// A result of few keys is copied into rows. A result of many keys is not: it refers to the items in the store's memory,
// which a snapshot then protects from later writes.

import type { WorkBudget } from "../../../runtime/index.js";
import { BranchesAt, branchesOf, Failure, RangeFlag, RangeStepAt, StepKind, TxnStepAt } from "../../etcd-commands.js";
import type {
  Branches,
  ByteString,
  EtcdStep,
  EtcdTxnResult,
  Failed,
  RangeResult,
  RangeStep,
  StepResult,
} from "../../etcd-commands.js";
import { PastChanges } from "../history/change-log.js";
import type { VisibleItems } from "../item-map.js";
import { lazyItemBefore, type ItemRefs } from "../item-refs.js";
import type { Item } from "../items/items.js";
import { PackedMap } from "../packed-map.js";
import type { StoreView } from "../reads.js";
import { boundsOfRange, choosePath, etcdRowOf, findRange, isKeysOnly, type Keys, type Work } from "./ranges.js";

/** One slice visits this many keys, which takes a few milliseconds. */
export const SLICE_WORK = 8192;
/** Scanning a change of the history takes this fraction of the time for visiting a key. */
const SCAN_WORK = 1 / 8;
const SCAN_LUMP = 2048;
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
  /** The changes after the oldest revision that the transaction reads. */
  readonly changes: PastChanges;
  /** The number of keys that the read has found so far, in all of its ranges. */
  found: number;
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
  const oldest = Math.max(compacted, history.oldest - 1);
  const first = rangesIn([...txn[BranchesAt.success], ...txn[BranchesAt.failure]]).reduce(
    (min, step) =>
      step[RangeStepAt.revision] >= oldest && step[RangeStepAt.revision] > 0
        ? Math.min(min, step[RangeStepAt.revision])
        : min,
    revision,
  );
  const changes = first < revision ? history.after(first) : NO_CHANGES;
  const source = { keys: keysOf(items), revision, oldest, changes, found: 0 };
  budget?.spend(source.changes.length * SCAN_WORK);
  const quick = isSurelyLarge(items, txn) ? undefined : slice(run(source, txn), budget);
  if (quick !== undefined && source.found <= MAX_COPIED_ROWS) return quick;
  // The snapshot also keeps later writes from changing the pages to which a quick result refers.
  const snapshot = items.copy();
  if (quick !== undefined) return quick;
  for (const work = run({ ...source, keys: keysOf(snapshot), found: 0 }, txn); ;) {
    yield;
    const result = slice(work);
    if (result !== undefined) return result;
  }
}

/**
 * Whether a transaction is one range that visits more keys than a slice does, so that a try on the live store would be
 * wasted.
 */
function isSurelyLarge(items: VisibleItems, [compares, [step, ...others]]: Branches): boolean {
  if (compares.length + others.length > 0 || step?.[0] !== StepKind.range) return false;
  const [, key, rangeEnd, limit, , , , flags] = step;
  if (rangeEnd === "" || (limit > 0 && limit <= SLICE_WORK) || (flags & RangeFlag.countOnly) !== 0) return false;
  return items.countIn(...boundsOfRange(key, rangeEnd)) > SLICE_WORK;
}

/**
 * Returns a view whose items decode their values only on demand. The deleted keys of a revoked lease stay in the tree
 * for a while, and skipping them counts as work.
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
function slice<T>(work: Work<T>, budget?: WorkBudget): T | undefined {
  for (let done = 0; done < SLICE_WORK;) {
    const next = work.next();
    if (next.done === true) return next.value;
    done += next.value + 1;
    budget?.spend(next.value + 1);
  }
  return undefined;
}

function rangesIn(steps: readonly EtcdStep[]): RangeStep[] {
  return steps.flatMap((step) =>
    step[0] === StepKind.txn
      ? rangesIn([...step[TxnStepAt.success], ...step[TxnStepAt.failure]])
      : step[0] === StepKind.range
        ? [step]
        : [],
  );
}

function* run(source: Source, txn: Branches): Work<EtcdTxnResult | Failed> {
  const path: boolean[] = [];
  yield* choosePath(source.keys, txn, path);
  return yield* runBranch(source, txn, path.reverse());
}

function* runBranch(source: Source, [, success, failure]: Branches, path: boolean[]): Work<EtcdTxnResult | Failed> {
  const { oldest, revision } = source;
  const succeeded = path.pop() as boolean;
  const results: StepResult[] = [];
  for (const step of (succeeded ? success : failure) as readonly (
    | RangeStep
    | (EtcdStep & { 0: typeof StepKind.txn })
  )[]) {
    if (step[0] === StepKind.txn) {
      const result = yield* runBranch(source, branchesOf(step), path);
      if ("failure" in result) return result;
      results.push(result);
      continue;
    }
    const at = step[RangeStepAt.revision] || revision;
    if (at > revision) return { failure: Failure.futureRevision };
    if (at < oldest) return { failure: Failure.compacted };
    const keys =
      at === revision
        ? source.keys
        : yield* keysAt(source, at, ...boundsOfRange(step[RangeStepAt.key], step[RangeStepAt.rangeEnd]));
    const [items, more, count] = yield* findRange(keys, step);
    const keysOnly = isKeysOnly(step);
    source.found += items.length;
    const result: LocalRangeResult =
      source.found > MAX_COPIED_ROWS
        ? [revision, null, more, count, { items, keysOnly }]
        : [revision, items.map((item) => etcdRowOf(item, keysOnly)), more, count];
    results.push(result as RangeResult);
    yield 1;
  }
  return [revision, succeeded, results];
}

/** A key that has changed since the revision that is read, with the index of its first change since then. */
interface Changed {
  readonly key: ByteString;
  readonly value: number;
}

/** Returns the keys in [from, to) as they were at `revision`. The result knows no other range. */
function* keysAt({ keys, changes }: Source, revision: number, from: ByteString, to: ByteString): Work<Keys> {
  const firstChanges = new PackedMap();
  // An append records only the old length. If a key's first change is one, this has the index of its next change that
  // holds the whole text, or `inStore`.
  const wholeTexts = new PackedMap();
  const inStore = changes.length;
  let count = keys.countIn(from, to);
  for (let i = 0; i < changes.length; i++) {
    if (i % SCAN_LUMP === SCAN_LUMP - 1) yield SCAN_LUMP * SCAN_WORK;
    const key = changes.keyAt(i);
    if (key < from || (to !== "" && key >= to)) continue;
    yield 0;
    const isKnown = firstChanges.get(key) !== undefined;
    if (isKnown && wholeTexts.get(key) !== inStore) continue;
    const { before, appendedAt, revision: changedAt } = changes.at(i);
    if (changedAt <= revision) continue;
    if (!isKnown) {
      firstChanges.set(key, i);
      if (appendedAt >= 0) wholeTexts.set(key, inStore);
      count += Number(before !== null) - Number(keys.get(key) !== undefined);
      yield 3;
    } else if (appendedAt < 0 && before !== null) {
      wholeTexts.set(key, i);
    }
  }
  const wholeItemOf = (key: ByteString): Item => {
    const index = wholeTexts.get(key) as number;
    return (index === inStore ? keys.get(key) : lazyItemBefore(changes, index)) as Item;
  };
  const itemOf = ({ key, value: index }: Changed): Item | undefined =>
    lazyItemBefore(changes, index, () => wholeItemOf(key)) ?? undefined;
  return {
    get(key) {
      const value = firstChanges.get(key);
      return value === undefined ? keys.get(key) : itemOf({ key, value });
    },
    countIn: () => count,
    from: (key) => merge(keys.from(key), firstChanges.from(key), itemOf),
  };
}

/** Merges the present items with the changed keys, which replace them. Yields null for a key that did not exist yet. */
function* merge(
  present: Iterable<Item | null>,
  changed: Iterator<Changed, void>,
  itemOf: (changed: Changed) => Item | undefined,
): Generator<Item | null> {
  const items = present[Symbol.iterator]() as Iterator<Item | null, void>;
  let item = items.next().value;
  let other = changed.next().value;
  while (item !== undefined || other !== undefined) {
    if (other === undefined || item === null || (item !== undefined && item.key < other.key)) {
      yield item ?? null;
      item = items.next().value;
      continue;
    }
    yield itemOf(other) ?? null;
    if (item?.key === other.key) item = items.next().value;
    other = changed.next().value;
  }
}

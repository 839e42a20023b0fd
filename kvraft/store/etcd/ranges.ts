// Ranges and comparisons with etcd's semantics.
//
// The long computations are generators that yield the *work* they have done. Visiting one key is one unit of work.
// - A read-only transaction (reads.ts) uses the work to decide when to pause.
// - A transaction in the log (writes.ts) fails if its work exceeds a limit. All replicas must agree on that. So its
//   work depends only on the keys that exist, and not on how a replica stores them, or on when it frees deleted ones.
//
// etcd gives a range as `key` and `rangeEnd`. A `rangeEnd` of "" means `key` alone, "\0" means all keys from `key` on,
// and any other means [key, rangeEnd).

import { mustPause } from "../../../runtime/index.js";
import {
  branchesOf,
  CompareResult,
  CompareTarget,
  RangeFlag,
  RangeStepAt,
  SortOrder,
  SortTarget,
  StepKind,
} from "../../etcd-commands.js";
import type { Branches, ByteString, EtcdCompare, EtcdRow, RangeStep } from "../../etcd-commands.js";
import { dependsOnOrder } from "../../keys.js";
import type { Value } from "../../values.js";
import { borrowValue, compareInPages, isBelow, ItemRefs } from "../item-refs.js";
import type { Item, ValueObserver } from "../items/items.js";
import { NumberList } from "../number-list.js";
import { undecoded, type StoredValue } from "../items/stored-value.js";
import { byNumber, LUMP, sortIndexes, sortRefs, type Comparator } from "./merge-sort.js";

/** A computation that yields the work it has done since its last yield. A yield of 0 only offers a pause. */
export type Work<T> = Generator<number, T, void>;

/** The keys of a store at one revision. An empty `to` means unbounded. */
export interface Keys {
  get(key: ByteString): Item | undefined;
  /**
   * Iterates in ascending order. In a read-only transaction, it also yields null for keys that it skips, such as
   * deleted ones, so that the reader can pause within a long run of them. A transaction in the log sees no nulls.
   */
  from(key: ByteString): Iterable<Item | null>;
  countIn(from: ByteString, to: ByteString): number;
}

/** Counting this many keys with `countIn`, or comparing this many bytes, takes about as long as visiting one key. */
const COUNTED_PER_WORK = 1024;
const BYTES_PER_WORK = 256;

/** The two special values of etcd's `rangeEnd`. */
const SINGLE_KEY = "";
const TO_LAST_KEY = "\0";

/** Converts etcd's form of a range to a half-open one. An empty `to` means unbounded. */
export function boundsOfRange(key: ByteString, rangeEnd: ByteString): [from: ByteString, to: ByteString] {
  // Appending a zero byte gives the next possible key.
  if (rangeEnd === SINGLE_KEY) return [key, `${key}\0`];
  return [key, rangeEnd === TO_LAST_KEY ? "" : rangeEnd];
}

export function etcdRowOf(item: Item, keysOnly = false): EtcdRow {
  const { key, created, modified, lease } = item;
  return [key, keysOnly ? "" : item.value, etcdRevision(created), etcdRevision(modified), etcdVersionOf(item), lease];
}

/** A key of data format 1 has revision 0. That means "absent" to etcd's clients, so they see 1 instead. */
export function etcdRevision(revision: number): number {
  return revision || 1;
}

/**
 * etcd counts each key's versions from 1. In this store, a new key's version starts above that of every deleted key, at
 * `base + 1`.
 */
export function etcdVersionOf({ version, base }: Pick<Item, "version" | "base">): number {
  return version - base;
}

function itemsIn(keys: Keys, key: ByteString, rangeEnd: ByteString): Iterable<Item | null> {
  if (rangeEnd !== SINGLE_KEY) return upTo(keys.from(key), rangeEnd);
  const item = keys.get(key);
  return item === undefined ? [] : [item];
}

function* upTo(items: Iterable<Item | null>, rangeEnd: ByteString): Generator<Item | null> {
  for (const item of items) {
    if (item !== null && rangeEnd !== TO_LAST_KEY && !isBelow(item, rangeEnd)) return;
    yield item;
  }
}

const toBytes = (value: StoredValue): Uint8Array =>
  typeof value === "string" ? Buffer.from(value) : (undecoded(value) as Uint8Array);
const compareOrdered = <T>(a: T, b: T): number => (a < b ? -1 : a > b ? 1 : 0);

/** Compares in the order of UTF-8 bytes. */
function compareValues(a: StoredValue, b: StoredValue): number {
  if (typeof a === "string" && typeof b === "string") {
    // JavaScript orders strings by UTF-16 code units, which is much cheaper than encoding them. That order can differ
    // from byte order only if both strings have a code unit from U+D800 on, which is what `dependsOnOrder` tests.
    const mayOrdersDiffer = dependsOnOrder(a) && dependsOnOrder(b);
    if (!mayOrdersDiffer) return compareOrdered(a, b);
  }
  return Buffer.compare(toBytes(a), toBytes(b));
}

// ---- comparisons ----------------------------------------------------------------------------------------------------

/**
 * Evaluates the comparisons of a transaction and of those nested in its chosen branch. Appends the outcomes in
 * pre-order.
 */
export function* choosePath(
  keys: Keys,
  [compares, success, failure]: Branches,
  path: boolean[],
  onValueCompared?: ValueObserver,
): Work<void> {
  let succeeded = true;
  for (const compare of compares) succeeded &&= yield* holds(keys, compare, onValueCompared);
  path.push(succeeded);
  for (const step of succeeded ? success : failure) {
    if (step[0] === StepKind.txn) yield* choosePath(keys, branchesOf(step), path, onValueCompared);
  }
}

function* holds(keys: Keys, compare: EtcdCompare, onValueCompared: ValueObserver | undefined): Work<boolean> {
  const [key, rangeEnd, target, result, operand] = compare;
  const isValue = target === CompareTarget.value;
  let isEmpty = true;
  for (const item of itemsIn(keys, key, rangeEnd)) {
    if (item === null) {
      yield 1;
      continue;
    }
    isEmpty = false;
    const comparedBytes = isValue ? item.bytes + (operand as Value).length : 0;
    yield 1 + comparedBytes / BYTES_PER_WORK;

    if (isValue) onValueCompared?.(item, operand as Value);
    const order = isValue
      ? compareValues(item.value, operand as Value)
      : compareOrdered(numberOf(item, target), operand);
    if (!satisfies(order, result)) return false;
  }
  if (!isEmpty) return true;

  // The range has no key. An absent key fails every comparison of values, and has 0 for all numbers.
  if (isValue) return false;
  return satisfies(compareOrdered(0, operand), result);
}

/** Returns the field of an item that a numeric `CompareTarget` names. */
function numberOf(item: Item, target: number): number | bigint {
  if (target === CompareTarget.version) return etcdVersionOf(item);
  if (target === CompareTarget.lease) return item.lease;
  return etcdRevision(target === CompareTarget.created ? item.created : item.modified);
}

function satisfies(order: number, result: number): boolean {
  if (result === CompareResult.greater) return order > 0;
  if (result === CompareResult.less) return order < 0;
  return (order === 0) === (result === CompareResult.equal);
}

// ---- ranges ---------------------------------------------------------------------------------------------------------

export const isKeysOnly = (step: RangeStep): boolean => (step[RangeStepAt.flags] & RangeFlag.keysOnly) !== 0;

/**
 * Filters, sorts and then limits the keys of a range. `count` is the size of the range, whatever the limit and filters.
 */
export function* findRange(keys: Keys, step: RangeStep): Work<[items: ItemRefs, more: boolean, count: number]> {
  const [, key, rangeEnd, limit] = step;
  const target = step[RangeStepAt.sortTarget];
  const isDescending = step[RangeStepAt.sortOrder] === SortOrder.descend;
  const isCountOnly = (step[RangeStepAt.flags] & RangeFlag.countOnly) !== 0;

  const count =
    rangeEnd === SINGLE_KEY ? Number(keys.get(key) !== undefined) : keys.countIn(...boundsOfRange(key, rangeEnd));
  if (count > COUNTED_PER_WORK) yield count / COUNTED_PER_WORK;
  const items = new ItemRefs();
  if (isCountOnly || count === 0) return [items, false, count];

  // Collect the keys, which come in ascending order. A sort needs all of them. A limit of 0 means "no limit".
  const needsSort = count > 1 && (isDescending || target !== SortTarget.key);
  const wanted = needsSort || limit === 0 ? Infinity : limit;
  const sortNumbers = new NumberList();
  let more = false;
  let visited = 0;
  for (const item of itemsIn(keys, key, rangeEnd)) {
    if (item !== null && passesFilters(item, step)) {
      if (items.length === wanted) {
        more = true;
        break;
      }
      items.push(item);
      if (needsSort && target !== SortTarget.key) sortNumbers.push(sortNumberOf(item, target));
    }

    visited++;
    if (visited % LUMP === 0) {
      yield LUMP;
    } else if (mustPause()) {
      // The iterator may have spent the time slice on deleted keys that it did not report. That time must not count as
      // work, because replicas free such keys at different times. So only offer a pause.
      yield 0;
    }
  }
  // Yield the work since the last full lump. A read of one key, the common case, yields nothing and so is free.
  if (visited > 1) yield visited % LUMP;
  if (!needsSort) return [items, more, count];

  // Sort the keys, and only then apply the limit.
  const { length } = items;
  if (target === SortTarget.key) {
    // The keys are in ascending order, so this sort is a descending one: reverse them.
    items.reorder((index) => length - 1 - index);
  } else {
    const comparator = target === SortTarget.value ? byValue(items, sortNumbers) : byNumber(sortNumbers);
    yield* sortRefs(items, comparator, isDescending ? -1 : 1, limit || Infinity);
  }
  if (limit === 0 || length <= limit) return [items, false, count];

  const firstItems = yield* firstOf(items, limit);
  return [firstItems, true, count];
}

/**
 * Copies the start of a list, so that the rest can be freed. Its work is counted already, but a reader must be able to
 * pause.
 */
function* firstOf(items: ItemRefs, count: number): Work<ItemRefs> {
  const first = new ItemRefs();
  for (let index = 0; index < count; index++) {
    if (index > 0) yield 0;
    first.push(items.at(index));
  }
  return first;
}

function passesFilters(item: Item, step: RangeStep): boolean {
  const modified = etcdRevision(item.modified);
  const created = etcdRevision(item.created);
  const isTooLate =
    (step[RangeStepAt.maxModified] > 0 && modified > step[RangeStepAt.maxModified]) ||
    (step[RangeStepAt.maxCreated] > 0 && created > step[RangeStepAt.maxCreated]);
  return !isTooLate && modified >= step[RangeStepAt.minModified] && created >= step[RangeStepAt.minCreated];
}

/** Returns what a sort reads of an item in each comparison: the field that `target` names, or its value's length. */
function sortNumberOf(item: Item, target: number): number {
  if (target === SortTarget.value) return item.value.length;
  if (target === SortTarget.version) return etcdVersionOf(item);
  return etcdRevision(target === SortTarget.created ? item.created : item.modified);
}

function byValue(items: ItemRefs, lengths: NumberList): Comparator {
  return {
    compare(a, b) {
      const one = items.at(a);
      const other = items.at(b);
      // The store packs many items into shared byte arrays, called pages. Two values in pages are compared in place.
      // Otherwise `borrowValue` gets each value without copying it.
      return compareInPages(one, other) ?? compareValues(borrowValue(one), borrowValue(other));
    },
    workOf: (a, b) => 1 + (lengths.at(a) + lengths.at(b)) / BYTES_PER_WORK,
  };
}

/**
 * Sorts items by one of the numeric `SortTarget`s, and returns the first `limit`. `direction` is 1, or -1 to descend.
 */
export function* sortItems(items: readonly Item[], target: number, direction: number, limit: number): Work<Item[]> {
  const comparator = byNumber({ at: (index) => sortNumberOf(items[index] as Item, target) });
  const order = yield* sortIndexes(items.length, comparator, direction, limit);
  return items.slice(0, limit).map((_, index) => items[order[index] as number] as Item);
}

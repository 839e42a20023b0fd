// Ranges and comparisons with etcd's semantics.
//
// Each function is a generator that yields the work it has done, counted in keys. A read on a replica uses that to pause between
// slices (reads.ts), and `apply` to refuse a transaction that would hold up the log (writes.ts). The work must therefore
// depend only on the visible keys, and not on how a replica's blocks are laid out or on which garbage it has collected.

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
import type { Item } from "../items.js";
import { undecoded, type StoredValue } from "../stored-value.js";

export type Work<T> = Generator<number, T, void>;

/** The keys of a store at one revision. An empty `to` means unbounded. */
export interface Keys {
  get(key: ByteString): Item | undefined;
  /** A null stands for a key that was skipped, so that a reader can pause within a long run of them. */
  from(key: ByteString): Iterable<Item | null>;
  countIn(from: ByteString, to: ByteString): number;
}

/** Counting this many keys by blocks, or comparing this many bytes, takes about as long as visiting one key. */
const COUNTED_PER_WORK = 1024;
const BYTES_PER_WORK = 256;
/** Work is yielded in lumps of about this size, because each yield passes through every calling generator. */
const LUMP = 256;

/** Converts etcd's form of a range to a half-open one. An empty `to` means unbounded. */
export function boundsOfRange(key: ByteString, rangeEnd: ByteString): [from: ByteString, to: ByteString] {
  return [key, rangeEnd === "" ? `${key}\0` : rangeEnd === "\0" ? "" : rangeEnd];
}

/** A key of release 0.1 has revision 0, which means "absent" to etcd's clients, so it shows 1. */
export function etcdRowOf({ key, value, created, modified, version, base, lease }: Item, keysOnly = false): EtcdRow {
  return [key, keysOnly ? "" : value, created || 1, modified || 1, version - base, lease];
}

function itemsIn(keys: Keys, key: ByteString, rangeEnd: ByteString): Iterable<Item | null> {
  if (rangeEnd !== "") return upTo(keys.from(key), rangeEnd);
  const item = keys.get(key);
  return item === undefined ? [] : [item];
}

function* upTo(items: Iterable<Item | null>, rangeEnd: ByteString): Generator<Item | null> {
  for (const item of items) {
    if (item !== null && rangeEnd !== "\0" && item.key >= rangeEnd) return;
    yield item;
  }
}

const bytesOf = (value: StoredValue): Uint8Array =>
  typeof value === "string" ? Buffer.from(value) : (undecoded(value) as Uint8Array);
const compareOrdered = <T>(a: T, b: T): number => (a < b ? -1 : a > b ? 1 : 0);

/** Compares in byte order. Most strings are in that order already, and encoding them would cost more than the comparison. */
function compareValues(a: StoredValue, b: StoredValue): number {
  const isSameOrder = typeof a === "string" && typeof b === "string" && !(dependsOnOrder(a) && dependsOnOrder(b));
  return isSameOrder ? compareOrdered(a, b) : Buffer.compare(bytesOf(a), bytesOf(b));
}

// ---- comparisons ------------------------------------------------------------------------------------------------------------------

/** Evaluates the comparisons of a transaction and of those nested in its chosen branch. Appends the outcomes in pre-order. */
export function* choosePath(keys: Keys, [compares, success, failure]: Branches, path: boolean[]): Work<void> {
  let succeeded = true;
  for (const compare of compares) succeeded &&= yield* holds(keys, compare);
  path.push(succeeded);
  for (const step of succeeded ? success : failure) {
    if (step[0] === StepKind.txn) yield* choosePath(keys, branchesOf(step), path);
  }
}

function* holds(keys: Keys, compare: EtcdCompare): Work<boolean> {
  const [key, rangeEnd, target, result, operand] = compare;
  const isValue = target === CompareTarget.value;
  let isEmpty = true;
  for (const item of itemsIn(keys, key, rangeEnd)) {
    if (item === null) {
      yield 1;
      continue;
    }
    isEmpty = false;
    yield 1 + (isValue ? (item.bytes + (operand as Value).length) / BYTES_PER_WORK : 0);
    const order = isValue
      ? compareValues(item.value, operand as Value)
      : compareOrdered(numberOf(item, target), operand);
    if (!satisfies(order, result)) return false;
  }
  // An absent key has 0 for all numbers, and fails every comparison of values.
  return !isEmpty || (!isValue && satisfies(compareOrdered(0, operand), result));
}

function numberOf({ base, created, lease, modified, version }: Item, target: number): number | bigint {
  if (target === CompareTarget.version) return version - base;
  return target === CompareTarget.lease ? lease : (target === CompareTarget.created ? created : modified) || 1;
}

function satisfies(order: number, result: number): boolean {
  if (result === CompareResult.greater) return order > 0;
  if (result === CompareResult.less) return order < 0;
  return (order === 0) === (result === CompareResult.equal);
}

// ---- ranges -----------------------------------------------------------------------------------------------------------------------

/** Like `findRange`, and returns the keys as rows. */
export function* readRange(keys: Keys, step: RangeStep): Work<[rows: EtcdRow[], more: boolean, count: number]> {
  const [items, more, count] = yield* findRange(keys, step);
  return [items.map((item) => etcdRowOf(item, isKeysOnly(step))), more, count];
}

export const isKeysOnly = (step: RangeStep): boolean => (step[RangeStepAt.flags] & RangeFlag.keysOnly) !== 0;

/** Filters, sorts and then limits the keys of a range. `count` is the size of the range, whatever the limit and filters. */
export function* findRange(keys: Keys, step: RangeStep): Work<[items: Item[], more: boolean, count: number]> {
  const [, key, rangeEnd, limit, , order, target, flags] = step;
  const count = rangeEnd === "" ? Number(keys.get(key) !== undefined) : keys.countIn(...boundsOfRange(key, rangeEnd));
  if (count > COUNTED_PER_WORK) yield count / COUNTED_PER_WORK;
  if ((flags & RangeFlag.countOnly) !== 0 || count === 0) return [[], false, count];
  const isDescending = order === SortOrder.descend;
  const needsSort = count > 1 && (isDescending || target !== SortTarget.key);
  const wanted = needsSort || limit === 0 ? Infinity : limit + 1;
  let items: Item[] = [];
  let work = 0;
  for (const item of itemsIn(keys, key, rangeEnd)) {
    if (item !== null && passes(item, step) && items.push(item) === wanted) break;
    if (++work % LUMP === 0) yield LUMP;
    // The tombstones between two keys take time, but must not count, because replicas differ in them.
    else if (mustPause()) yield 0;
  }
  if (work > 1) yield work % LUMP;
  const more = limit > 0 && items.length > limit;
  if (needsSort) items = yield* sortItems(items, target, isDescending ? -1 : 1, limit || Infinity);
  return [more ? items.slice(0, limit) : items, more, count];
}

function passes(item: Item, step: RangeStep): boolean {
  const modified = item.modified || 1;
  const created = item.created || 1;
  const isTooLate =
    (step[RangeStepAt.maxModified] > 0 && modified > step[RangeStepAt.maxModified]) ||
    (step[RangeStepAt.maxCreated] > 0 && created > step[RangeStepAt.maxCreated]);
  return !isTooLate && modified >= step[RangeStepAt.minModified] && created >= step[RangeStepAt.minCreated];
}

/** The number by which each numeric `SortTarget` sorts. */
const SORT_NUMBERS: Record<number, number> = {
  [SortTarget.version]: CompareTarget.version,
  [SortTarget.created]: CompareTarget.created,
  [SortTarget.modified]: CompareTarget.modified,
};

/**
 * Bottom-up merge sort, which can pause unlike `Array.sort`. It is stable, so ties stay in key order. Each merge keeps only the
 * first `limit` items, so a small limit takes linear time. The result's items beyond `limit` have no meaning.
 */
export function* sortItems(items: Item[], target: number, sign: number, limit: number): Work<Item[]> {
  if (target === SortTarget.key) return items.reverse();
  const number = SORT_NUMBERS[target] as number;
  let work = 0;
  const compare = (a: Item, b: Item): number => {
    const isValue = target === SortTarget.value;
    // A comparison takes about a quarter of the time of a visit.
    work += isValue ? 1 + (a.value.length + b.value.length) / BYTES_PER_WORK : 1 / 4;
    return (
      sign * (isValue ? compareValues(a.value, b.value) : compareOrdered(numberOf(a, number), numberOf(b, number)))
    );
  };
  const { length } = items;
  let runs = items;
  let merged = items.slice();
  for (let width = 1; width < length; width *= 2, [runs, merged] = [merged, runs]) {
    const kept = Math.min(width, limit);
    for (let start = 0; start < length; start += 2 * width) {
      const leftEnd = Math.min(start + kept, length);
      const rightEnd = Math.min(start + width + kept, length);
      for (let i = start, j = start + width, at = start; at - start < limit && (i < leftEnd || j < rightEnd); at++) {
        const isRight = i === leftEnd || (j < rightEnd && compare(runs[j] as Item, runs[i] as Item) < 0);
        merged[at] = runs[isRight ? j++ : i++] as Item;
        if (work < LUMP) continue;
        yield work;
        work = 0;
      }
    }
  }
  return runs;
}

// The keys of a range as they were at an earlier revision, for reads.ts.
//
// The history is a list of changes, oldest first, and each change has the key's item from *before* it. So a key's state
// at a revision is in its first change after that revision. A key without such a change is still as it was.
//
// An append is the exception: its change has only the old length of the text, not the text. The old text is then the
// start of a later one, which is in the key's next change that is no append, or else in the store. For example:
//
//   revision   command      the change has   text afterwards
//   5          append "c"   length 2         "abc"
//   6          put "x"      "abc"            "x"
//
// At revision 4, the text was the first 2 characters of "abc".

import type { ByteString } from "../../etcd-commands.js";
import type { PastChanges } from "../history/change-log.js";
import { lazyItemBefore } from "../item-refs.js";
import type { Item } from "../items/items.js";
import { PackedMap } from "../packed-map.js";
import type { Keys, Work } from "./ranges.js";

/** Scanning a change of the history takes this fraction of the time for visiting a key. */
export const SCAN_WORK = 1 / 8;
/** The work of a scan is yielded once for this many changes. */
const SCAN_LUMP = 2048;
/** The work of noting a changed key, and of looking it up in the store. */
const CHANGED_KEY_WORK = 3;

/** An entry of a `PackedMap`: a key that has changed, and as `value` the index of its first change in the history. */
interface FirstChange {
  readonly key: ByteString;
  readonly value: number;
}

/**
 * Returns the keys in [from, to) as they were at `revision`. The result knows no other range. `keys` are the present
 * keys, and `changes` must include all changes after `revision`.
 */
export function* keysAt(
  keys: Keys,
  changes: PastChanges,
  revision: number,
  from: ByteString,
  to: ByteString,
): Work<Keys> {
  // For each key that has changed after `revision`, the index of its first such change.
  const firstChanges = new PackedMap();
  // For each key whose first change is an append, the index of the change that has the later text. Until one is found,
  // it is `storeIndex`, which is no valid index and means that the store has the text.
  const laterTexts = new PackedMap();
  const storeIndex = changes.length;
  let count = keys.countIn(from, to);

  for (let i = 0; i < changes.length; i++) {
    if (i % SCAN_LUMP === SCAN_LUMP - 1) yield SCAN_LUMP * SCAN_WORK;
    const key = changes.keyAt(i);
    if (key < from || (to !== "" && key >= to)) continue;
    // The lookups below are slower than the scan, so offer a pause for each change in the range.
    yield 0;

    const isFirstChange = firstChanges.get(key) === undefined;
    const awaitsLaterText = !isFirstChange && laterTexts.get(key) === storeIndex;
    if (!isFirstChange && !awaitsLaterText) continue;
    const { before, appendedAt: lengthBeforeAppend, revision: changedAt } = changes.at(i);
    if (changedAt <= revision) continue;

    const isAppend = lengthBeforeAppend >= 0;
    const existedBefore = before !== null;
    if (isFirstChange) {
      firstChanges.set(key, i);
      if (isAppend) laterTexts.set(key, storeIndex);
      const existsNow = keys.get(key) !== undefined;
      count += Number(existedBefore) - Number(existsNow);
      yield CHANGED_KEY_WORK;
    } else if (!isAppend && existedBefore) {
      laterTexts.set(key, i);
    }
  }

  const itemWithLaterText = (key: ByteString): Item => {
    const index = laterTexts.get(key) as number;
    return (index === storeIndex ? keys.get(key) : lazyItemBefore(changes, index)) as Item;
  };
  // Returns undefined if the key did not exist yet. `lazyItemBefore` asks for the later text only for an append.
  const pastItemOf = ({ key, value: index }: FirstChange): Item | undefined =>
    lazyItemBefore(changes, index, () => itemWithLaterText(key)) ?? undefined;

  return {
    get(key) {
      const index = firstChanges.get(key);
      return index === undefined ? keys.get(key) : pastItemOf({ key, value: index });
    },
    // The only range that may be asked for is [from, to).
    countIn: () => count,
    from: (key) => merge(keys.from(key), firstChanges.from(key), pastItemOf),
  };
}

/**
 * Merges the present items with the changed keys, whose past items replace them. Both lists are sorted by key. As in
 * `Keys.from`, a null stands for a skipped key, which here includes a key that did not exist yet.
 */
function* merge(
  presentItems: Iterable<Item | null>,
  changedKeys: Iterator<FirstChange, void>,
  pastItemOf: (change: FirstChange) => Item | undefined,
): Generator<Item | null> {
  const items = presentItems[Symbol.iterator]() as Iterator<Item | null, void>;
  // Each of these two is undefined once its list has ended.
  let present = items.next().value;
  let changed = changedKeys.next().value;

  while (changed !== undefined) {
    if (present !== undefined && (present === null || present.key < changed.key)) {
      yield present;
      present = items.next().value;
      continue;
    }

    yield pastItemOf(changed) ?? null;
    if (present?.key === changed.key) present = items.next().value;
    changed = changedKeys.next().value;
  }

  for (; present !== undefined; present = items.next().value) yield present;
}

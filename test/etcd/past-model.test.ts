// @module-tag slow
// Compares ranges at earlier revisions with a model, which keeps a copy of all rows for each revision. Between the
// pages of a list, keys are written and deleted, and the history is indexed, compacted and restored from a snapshot.

import { expect, test } from "vitest";

import { RangeFlag, SortOrder } from "../../kvraft/etcd-commands.js";
import { isFailed, OpKind } from "../../kvraft/internal.js";
import { SeededRandom } from "../../runtime/index.js";
import { put, range, remove, Store } from "../kvraft/etcd-store.js";

type Row = readonly [key: string, ...unknown[]];

interface Read {
  readonly key: string;
  readonly end: string;
  readonly at: number;
  readonly limit: number;
  readonly order: number;
  readonly flags: number;
}

/** Returns the rows, `more` and `count` of a read. */
function resultOf(all: readonly Row[], { key, end, limit, order, flags }: Read): unknown[] {
  const rows = all.filter(([each]) => (end === "" ? each === key : each >= key && (end === "\0" || each < end)));
  if (flags === RangeFlag.countOnly) return [[], false, rows.length];
  if (order === SortOrder.descend) rows.reverse();
  const more = limit > 0 && rows.length > limit;
  return [more ? rows.slice(0, limit) : rows, more, rows.length];
}

test.each([
  { keys: 8, historyBytes: 30_000 },
  { keys: 40, historyBytes: 400_000 },
  { keys: 150, historyBytes: 64 << 20 },
])("ranges at earlier revisions match the model, with %o", ({ keys, historyBytes }) => {
  const random = new SeededRandom(keys);
  const below = (count: number): number => Math.floor(random.next() * count);
  const oneOf = <T>(...choices: T[]): T => choices[below(choices.length)]!;
  const anyKey = (): string => `k${String(below(keys)).padStart(3, "0")}`;

  let store = new Store();
  const limits = { ...store.limits, historyBytes };
  store.limits = limits;
  store.txn(put(anyKey()));
  const rowsAt = new Map<number, Row[]>();

  const change = (value: string): void =>
    oneOf<() => void>(
      () => store.txn(put(anyKey(), value)),
      () => store.txn(...Array.from(new Set(Array.from({ length: 20 }, anyKey)), (key) => put(key, value))),
      () => store.run([OpKind.append, anyKey(), "+"]),
      () => store.txn(remove(anyKey(), oneOf("", "", anyKey()))),
    )();
  const anyRead = (): Read => ({
    key: oneOf("k", anyKey(), anyKey()),
    end: oneOf("", "l", "\0", anyKey()),
    at: [...rowsAt.keys()].at(-1 - below(Math.min(rowsAt.size, oneOf(5, 100, 2000))))!,
    limit: below(9),
    order: oneOf<number>(SortOrder.none, SortOrder.ascend, SortOrder.descend),
    flags: below(8) === 0 ? RangeFlag.countOnly : 0,
  });

  const nextPages: Read[] = [];
  let compared = 0;
  for (let step = 0; step < 2000; step++) {
    change(`v${step}`);
    if (below(100) === 0) store.history.index(below(3000));
    if (below(500) === 0) store = Object.assign(store.copy(), { limits });
    rowsAt.set(store.revision, store.read(range("\0", "\0"))[1]);
    // A stretch without reads leaves more changes than one read indexes.
    if (step % 1000 < 500) continue;

    const read = (below(2) === 0 ? nextPages.shift() : undefined) ?? anyRead();
    const result = store.read(range(read.key, read.end, read));
    expect(isFailed(result)).toBe(read.at < store.history.oldest - 1);
    if (isFailed(result)) continue;

    const [, rows, more, count] = result;
    expect([rows, more, count], JSON.stringify(read)).toEqual(resultOf(rowsAt.get(read.at)!, read));
    if (more && read.order !== SortOrder.descend) nextPages.push({ ...read, key: `${rows.at(-1)[0]}\0` });
    compared++;
  }
  expect(compared).toBeGreaterThan(300);
});

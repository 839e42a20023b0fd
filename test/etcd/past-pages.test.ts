// @module-tag slow
// Lists and gets at an earlier revision: their results, and their cost in units of work.

import { describe, expect, test, vi } from "vitest";

import { SlicedReads } from "../../etcd/sliced-reads.js";
import { changesToIndex, INDEXED_PER_SLICE, OpKind, readTxn } from "../../kvraft/internal.js";
import type { Branches, NodeKVServer, RangeStep } from "../../kvraft/internal.js";
import { KnownCounts, MAX_KNOWN_BYTES } from "../../kvraft/store/etcd/known-counts.js";
import { runToEnd, WorkBudget } from "../../runtime/index.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { put, range, remove, Store } from "../kvraft/etcd-store.js";

const PAGE = 20;
const keyOf = (i: number): string => `k${String(i).padStart(5, "0")}`;
const txnOf = (step: RangeStep): Branches => [[], [step], []];

function putAll(store: Store, count: number, value: string): void {
  for (let first = 0; first < count; first += 100) {
    store.txn(...Array.from({ length: 100 }, (_, i) => put(keyOf(first + i), value)));
  }
}

/** Returns a store whose keys have all changed since the revision `at`. */
function overwritten(count: number) {
  const store = new Store();
  putAll(store, count, "old");
  const at = store.revision;
  putAll(store, count, "new");
  return { store, at };
}

/** Changes most keys, in each way that the history records differently. */
function changeVariously(store: Store, count: number): void {
  const append = (key: string): unknown => store.run([OpKind.append, key, "+"]);
  const ways: ((key: string) => unknown)[] = [
    (key) => store.txn(put(key, "new")),
    (key) => store.txn(remove(key)),
    (key) => store.txn(put(`${key}/new`)),
    (key) => [append(key), append(key)],
    (key) => [append(key), store.txn(put(key, "new")), append(key)],
    (key) => [append(key), store.txn(remove(key))],
    (key) => [store.txn(remove(key)), store.txn(put(key, "again"))],
    (key) => [store.txn(put(`${key}/brief`)), store.txn(remove(`${key}/brief`))],
    (key) => store.txn(remove(key)),
    () => {},
  ];
  for (let i = 0; i < count; i++) ways[i % ways.length]!(keyOf(i));
}

/** Yields the rows, `more` and `count` of each page. */
function* pagesOf(store: Store, at: number, from = "k", to = "l"): Generator<unknown[]> {
  for (let key = from; ;) {
    const [, rows, more, count] = store.read(range(key, to, { at, limit: PAGE }));
    yield [rows, more, count];
    if (!more) return;
    key = `${rows.at(-1)[0]}\0`;
  }
}

/** Returns the work of a read, or Infinity if it needs more than one slice. */
function workOf(store: Store, step: RangeStep): number {
  const meter = new WorkBudget(Infinity);
  return readTxn(store.view, txnOf(step), meter).next().done ? meter.spent : Infinity;
}

describe.each([false, true])("an earlier revision (with the history's index: %s)", (isIndexed) => {
  /** The unrelated changes are too many for a read to index in passing. */
  function prepared(count: number) {
    const store = new Store();
    for (let i = 0; i <= INDEXED_PER_SLICE; i += 128) {
      store.txn(...Array.from({ length: 128 }, (_, j) => put(`other/${j}`)));
    }
    putAll(store, count, "old");
    const change = (): void => {
      changeVariously(store, count);
      if (isIndexed) store.history.index();
    };
    return { store, change };
  }

  test("has the pages and counts that it had as the present, whichever pages were read before", () => {
    const { store, change } = prepared(200);
    const bounds = [
      ["k", "l"],
      [keyOf(95), "l"],
      [keyOf(30), keyOf(150)],
      ["", "\0"],
      ["m", "l"],
    ];
    const listAll = (at: number) => bounds.map(([from, to]) => [...pagesOf(store, at, from, to)]);
    const earlier = [];
    for (let i = 0; i < 2; i++) {
      earlier.push({ at: store.revision, lists: listAll(0) });
      change();
    }
    for (const { at, lists } of [...earlier, ...earlier]) expect(listAll(at)).toEqual(lists);
  });

  test("has the keys that it had as the present, for one get and for several", () => {
    const { store, change } = prepared(200);
    const at = store.revision;
    const keys = Array.from({ length: 20 }, (_, i) => [keyOf(i), `${keyOf(i)}/new`]).flat();
    const expected = keys.map((key) => store.read(range(key)).slice(1));
    change();
    const gets = keys.map((key) => range(key, "", { at }));
    expect(gets.map((get) => store.read(get).slice(1))).toEqual(expected);
    const [, , results] = runToEnd(readTxn(store.view, [[], gets, []]));
    expect(results.map((result) => result.slice(1))).toEqual(expected);
  });
});

test("a read of several slices is not affected by later changes, their indexing, and a compaction", () => {
  const store = new Store();
  putAll(store, 2500, "old");
  const hot = keyOf(2499);
  const putHot = (times: number): void => {
    for (let i = 0; i < times; i++) store.txn(put(hot, String(store.revision)));
  };
  putHot(40);
  const at = store.revision;
  const expected = store.read(range("k", "l")).slice(1);
  putHot(20);
  putAll(store, 2400, "new");
  store.history.index();

  const between = vi.fn<() => void>(() => {
    putHot(5);
    store.txn(put(keyOf(2450), "later"));
    store.history.index();
    store.history.trim(2000);
  });
  expect(store.read(range("k", "l", { at }), between).slice(1)).toEqual(expected);
  expect(between).toHaveBeenCalled();
});

describe("the work at an earlier revision", () => {
  test("of a later page does not grow with the changed keys, also if the pages between went to other nodes", () => {
    const workOfPage = (count: number): number => {
      const { store, at } = overwritten(count);
      store.history.index();
      store.read(range("k", "l", { at, limit: PAGE }));
      store.read(range(keyOf(100), "l", { at, limit: PAGE }));
      return workOf(store, range(keyOf(100 + 3 * PAGE), "l", { at, limit: PAGE }));
    };
    expect(workOfPage(1000)).toBe(workOfPage(200));
    expect(workOfPage(200)).toBeLessThan(20 * PAGE);
  });

  test("of one get is that of its own key", () => {
    const { store, at } = overwritten(1000);
    const view = vi.spyOn(store.history, "after");
    const get = range(keyOf(7), "", { at });
    // The first get indexes the changes, since they are few.
    expect(workOf(store, get)).toBeGreaterThan(2000);
    expect(workOf(store, get)).toBeLessThan(10);
    expect(view).not.toHaveBeenCalled();
  });

  test("of a list does not grow with the keys that changed before that revision", () => {
    const { store } = overwritten(1000);
    const at = store.revision;
    store.txn(put(keyOf(1)));
    store.history.index();
    expect(workOf(store, range("k", "l", { at, limit: PAGE }))).toBeLessThan(5 * PAGE);
  });

  test("of a last page does not grow with the keys that were created behind its range", () => {
    const store = new Store();
    store.txn(put("a/1"), put("a/2"));
    const at = store.revision;
    putAll(store, 1000, "new");
    store.history.index();
    expect(workOf(store, range("a/", "a0", { at, limit: PAGE }))).toBeLessThan(PAGE);
  });
});

describe("the history's index", () => {
  test("grows with each read by about as much as that read would scan", () => {
    const { store, at } = overwritten(3000);
    const toIndex = (step: RangeStep): number => changesToIndex(store.view, txnOf(step));
    expect(toIndex(range("k", "l", { at, limit: PAGE }))).toBe(6000);
    expect(toIndex(range(keyOf(1), "", { at }))).toBeLessThan(400);
    expect(toIndex(range("k", "l", { at: store.revision - 2 }))).toBeLessThan(1000);
    expect(toIndex(range("k", "l"))).toBe(0);
  });

  test("is built in slices before a list, unless its caller has left", () =>
    forSeeds(1, async (runtime) => {
      const { store, at } = overwritten(3000);
      const server = { access: { isReadable: true } } as NodeKVServer;
      const reads = new SlicedReads({ server, store, runtime, whenReadable: (read) => read() });
      const index = vi.spyOn(store.history, "index");
      const list = (signal: AbortSignal) =>
        reads.run(txnOf(range("k", "l", { at, limit: PAGE })), { holder: "", signal }, false);

      await expect(list(AbortSignal.abort(new Error("left")))).rejects.toThrow("left");
      expect(index).not.toHaveBeenCalled();
      await list(new AbortController().signal);
      expect(index.mock.calls.flat()).toEqual([INDEXED_PER_SLICE, INDEXED_PER_SLICE, 6000 - 2 * INDEXED_PER_SLICE]);
    }));
});

test("the known counts take bounded memory, however many lists there are and however long their keys", () => {
  const counts = new KnownCounts();
  for (let revision = 1; revision <= 5000; revision++) {
    counts.add({ revision, from: "k".repeat(revision % 100 === 1 ? 100_000 : 10), to: "l", count: 2 });
    expect(counts.bytes).toBeLessThanOrEqual(MAX_KNOWN_BYTES);
  }
  expect(counts.nearest(2, "kz", "l")).toBeUndefined();
  expect(counts.nearest(5000, "kz", "l")).toMatchObject({ count: 2 });
});

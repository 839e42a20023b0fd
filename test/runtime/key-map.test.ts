import { expect, test, vi } from "vitest";

import { KvStore, OpKind, QueryKind, type TransactionOp } from "../../kvraft/internal.js";
import { KeyMap, MAX_HASHED_LENGTH, SeededRandom } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { SEED } from "../harness/runner/depth.js";

const long = (name: string | number): string => String(name).padStart(MAX_HASHED_LENGTH + 1, "x");

test("a KeyMap behaves as a Map, with short and long keys", () => {
  const random = new SeededRandom(SEED);
  const map = new KeyMap<number>();
  const model = new Map<string, number>();
  for (let i = 0; i < 1000; i++) {
    const key = (random.next() < 0.5 ? long : String)(random.int(0, 15));
    if (random.next() < 0.6) {
      for (const each of [map, model]) each.set(key, i);
    } else {
      expect(map.delete(key)).toBe(model.delete(key));
    }
    expect([map.size, map.has(key), map.get(key)]).toEqual([model.size, model.has(key), model.get(key)]);
  }
  expect([[...map], [...map.keys()], [...map.values()]]).toEqual([[...model], [...model.keys()], [...model.values()]]);
});

test("a KeyMap behaves as a Map while it grows to thousands of keys and shrinks again", () => {
  const random = new SeededRandom(SEED + 1);
  const map = new KeyMap<number>();
  const model = new Map<string, number>();
  for (const setFraction of [0.2, 0.9, 0.3, 0, 0, 0.9]) {
    for (let i = 0; i < 10_000; i++) {
      const n = random.int(0, 2000);
      const key = n % 500 === 0 ? long(n) : String(n).padStart(n % 500 === 1 ? 300 : 0);
      if (random.next() < setFraction) {
        for (const each of [map, model]) each.set(key, i);
      } else {
        for (const each of [map, model]) each.delete(key);
      }
    }
    expect([...map]).toEqual([...model]);
    expect([...model.keys()].map((key) => map.get(key))).toEqual([...model.values()]);
  }
});

/** Counts how often `work` passes a key under "session/" to a Map or a Set, which Node 26 would intern. */
function internedBy(work: () => unknown): number {
  const spies = [vi.spyOn(Map.prototype, "get"), vi.spyOn(Map.prototype, "set"), vi.spyOn(Set.prototype, "add")];
  work();
  const isKey = ([key]: unknown[]): boolean => typeof key === "string" && key.startsWith("session/");
  const count = spies.flatMap((spy) => spy.mock.calls.filter(isKey)).length;
  vi.restoreAllMocks();
  return count;
}

test.each([1, 128])("a transaction of %i keys interns none", (count) => {
  const store = new KvStore();
  const puts = Array.from({ length: count }, (_, i): TransactionOp => [OpKind.put, `session/${i}`, ""]);
  const apply = () => store.apply([OpKind.transaction, [], [...puts, ...puts], []], { rules: 4, limits: NO_LIMITS });
  expect([internedBy(apply), store.size]).toEqual([0, count]);
});

test("a KeyMap that has shrunk during an iteration interns no further key", () => {
  const map = new KeyMap(Array.from({ length: 2000 }, (_, i) => [String(i), i] as const));
  for (const [key, i] of map) if (i < 1999) map.delete(key);
  expect(internedBy(() => map.set("session/new", 0).get("session/absent"))).toBe(0);
  expect([[...map.keys()], map.get("1999")]).toEqual([["1999", "session/new"], 1999]);
});

test("a store puts no long key into a Map or a Set", () => {
  const spies = [vi.spyOn(Map.prototype, "set"), vi.spyOn(Set.prototype, "add")];
  const store = new KvStore();
  const keys = ["\uffee", "locks/a/", `locks/${long("")}/`].flatMap((prefix) => [prefix + long(1), prefix + long(2)]);
  const transact = (rules: number, opOf: (key: string) => TransactionOp) =>
    store.apply([OpKind.transaction, [], keys.map(opOf), []], { rules, limits: { ...NO_LIMITS, historyBytes: 1e8 } });
  for (const rules of [1, 2]) transact(rules, (key) => [OpKind.append, key, "a"]);
  store.history.index();
  const [, rows] = store.query([QueryKind.list, "", "", "", 0, false, 1]) as [number, unknown[][]];
  const values = keys.map((key) => store.query(key)?.[0]);
  transact(2, (key) => [OpKind.delete, key]);
  const isLong = ([key]: unknown[]): boolean => typeof key === "string" && key.length > MAX_HASHED_LENGTH;
  const misplaced = spies.flatMap((spy) => spy.mock.calls.filter(isLong)).length;
  vi.restoreAllMocks();
  expect([misplaced, store.size]).toEqual([0, 0]);
  expect([rows.map(([, value]) => value), values]).toEqual([keys.map(() => "a"), keys.map(() => "aa")]);
});

import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";

import { isWriteOp } from "../../../kvraft/command-checks.js";
import {
  CompareResult,
  CompareTarget,
  type EtcdStep,
  Failure,
  MAX_TXN_DEPTH,
  MAX_TXN_STEPS,
  OpKind,
  PutFlag,
  RangeFlag,
  readTxn,
  SortOrder,
  SortTarget,
  StepKind,
  type WriteOp,
} from "../../../kvraft/internal.js";
import { decode, encode, WorkBudget } from "../../../runtime/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { filled, put, range, remove, Store } from "../etcd-store.js";

describe("etcd's commands in the store", () => {
  test("a key's version is 1 at each creation, while the Clerk's never repeats, also after a snapshot", () => {
    const store = new Store();
    for (const step of [put("k"), put("k"), remove("k"), put("k"), put("k")]) store.txn(step);
    for (const each of [store, store.copy()]) {
      expect(each.query("k")).toEqual(["v", 4]);
      expect(each.read(range("k"))[1]).toEqual([["k", "v", 5, 6, 2, 0]]);
      expect(each.read(range("k", "", { at: 5 }))[1]).toEqual([["k", "v", 5, 5, 1, 0]]);
    }
  });

  test("nested comparisons see the state before the first step, and reads see earlier steps", () => {
    const store = new Store();
    const isAbsent = ["k", "", CompareTarget.created, CompareResult.equal, 0] as const;
    expect(store.txn(put("k"), [StepKind.txn, [isAbsent], [range("k")], []])).toEqual([
      2,
      true,
      [
        [2, null],
        [2, true, [[2, [["k", "v", 2, 2, 1, 0]], false, 1]]],
      ],
    ]);
  });

  test("a step that fails late undoes the earlier ones", () => {
    const store = filled(3);
    const before = store.read(range("\0", "\0"));
    const steps = [put("a"), remove("k", "\0"), put("k000001", "", 0, PutFlag.ignoreValue)];
    expect(store.txn(...steps)).toEqual({ failure: Failure.keyNotFound });
    store.limits = { ...store.limits, keys: 4 };
    expect(store.txn(put("a"), put("b"))).toEqual({ failure: Failure.noSpace });
    expect(store.read(range("\0", "\0"))).toEqual(before);
  });

  test("the compaction mark survives a snapshot, and binds neither the Clerk's reads nor the history", () => {
    const store = new Store();
    for (const value of ["2", "3", "4"]) store.txn(put("k", value));
    expect(store.run([OpKind.compact, 5])).toEqual({ failure: Failure.futureRevision });
    expect(store.run([OpKind.compact, 3])).toBe(4);
    const copy = store.copy();
    expect(copy.run([OpKind.compact, 3])).toEqual({ failure: Failure.compacted });
    expect(copy.read(range("k", "", { at: 2 }))).toEqual({ failure: Failure.compacted });
    expect(copy.read(range("k", "", { at: 3 }))[1][0][1]).toBe("3");
    expect(copy.query([1, "k", 2])).toEqual([2, ["k", "2", 1, 2, 2]]);
  });

  test("a logged transaction gives the same result whatever history a server has", () => {
    const full = new Store();
    const none = new Store();
    none.limits = { ...none.limits, historyBytes: 0 };
    const results = [full, none].map((store) => {
      for (const value of ["2", "3"]) store.txn(put("k", value));
      return store.txn(put("other"), range("k", "", { at: 2 }));
    });
    expect(results[0][2][1]).toEqual([4, null, false, 0]);
    expect(results[1]).toEqual(results[0]);
  });

  test.each([-5, 2n ** 63n - 1n, -(2n ** 63n)])("lease %s survives a snapshot, and its keys end with it", (id) => {
    const store = new Store();
    store.run([OpKind.etcdGrant, id, 5000, ""]);
    store.txn(put("k", "v", id));
    const copy = store.copy();
    expect(copy.run([OpKind.etcdGrant, id, 5000, ""])).toEqual({ failure: Failure.leaseExists });
    expect(copy.read(range("k"))[1][0][5]).toBe(id);
    expect(copy.run([OpKind.etcdRevoke, id])).toBe(3);
    expect(copy.size).toBe(0);
  });

  test("a read at an earlier revision rebuilds the values that the Clerk has appended to", () => {
    const store = new Store();
    for (const op of [
      [OpKind.put, "k", "a"],
      [OpKind.append, "k", "b"],
      [OpKind.append, "k", "c"],
      [OpKind.put, "k", "x"],
      [OpKind.append, "k", "y"],
      [OpKind.append, "k", "z"],
    ] as const) {
      store.run(op);
    }
    const values = [1, 2, 3, 4, 5, 6].map((at) => store.read(range("a", "z", { at }))[1][0][1]);
    expect(values).toEqual(["a", "ab", "abc", "x", "xy", "xyz"]);
  });
});

describe("large ranges", () => {
  const COUNT = 60_000;

  test(
    "a write that would read too many keys or bytes is refused, and a large delete is not begun for it",
    { tags: "slow" },
    () => {
      const store = filled(COUNT);
      const refused = { failure: Failure.readsTooMuch };
      expect(store.txn(remove("k", "l", true))).toEqual(refused);
      expect(
        store.run([OpKind.etcdTxn, [["k", "l", CompareTarget.version, CompareResult.equal, 1]], [put("a")], []]),
      ).toEqual(refused);
      expect(filled(5, "x".repeat(1 << 20)).txn(put("a"), range("k", "l"))).toEqual(refused);
      let largeDeletes = 0;
      store.hooks.onWork = () => void largeDeletes++;
      expect(store.txn(remove("k000000", "k001000"), range("k001", "l"))).toEqual(refused);
      expect(store.txn(remove("k", "\0"), put("k000001", "", 0, PutFlag.ignoreValue))).toEqual({
        failure: Failure.keyNotFound,
      });
      expect([largeDeletes, store.size]).toEqual([0, COUNT]);
      expect(store.txn(remove("k", "l"), put("a"))[2][0]).toEqual([COUNT + 1, COUNT, []]);
    },
  );

  test(
    "a read takes many slices and sees one revision, while its keys are rewritten and deleted",
    { tags: "slow" },
    () => {
      const store = filled(COUNT);
      store.limits = { ...store.limits, historyBytes: 0 };
      let slices = 0;
      const [revision, rows, more, count] = store.read(range("k", "l"), () => {
        store.txn(put("k059999", "new"), remove(`k0${50 + slices++}`, "k059"));
      });
      expect(slices).toBeGreaterThan(COUNT / 10_000);
      expect([revision, rows.length, more, count]).toEqual([COUNT, COUNT, false, COUNT]);
      expect(rows.at(-1)[1]).toBe("v");
    },
  );

  test(
    "a page counts its range without a pause, also at an earlier revision, and sorting pauses",
    { tags: "slow" },
    () => {
      const store = filled(COUNT);
      store.txn(remove("k000001"), put("k000000", "new"), put("ka"), put("kb"));
      let slices = 0;
      const read = (options: object) => store.read(range("k", "l", { limit: 2, ...options }), () => void slices++);
      expect(read({ at: COUNT })).toMatchObject([COUNT + 1, [{ 0: "k000000", 1: "v" }, { 0: "k000001" }], true, COUNT]);
      expect(read({ flags: RangeFlag.countOnly })).toEqual([COUNT + 1, [], false, COUNT + 1]);
      expect(slices).toBe(0);
      const [, rows] = read({ order: SortOrder.descend, target: SortTarget.created, limit: 3 });
      expect(rows.map(([key]: string[]) => key)).toEqual(["ka", "kb", "k059999"]);
      expect(slices).toBeGreaterThan(COUNT / 10_000);
    },
  );
});

describe("work that is bounded per step", () => {
  const keyOf = (i: number) => `k${String(i).padStart(6, "0")}`;

  test("a step that would fail after many deletes is refused before the first", () => {
    const store = filled(1000);
    const large = "x".repeat(1 << 20);
    store.txn(put("l", large));
    store.run([OpKind.putFor, "own", "v", 7, 1000]);
    const all = remove("k", "l");
    const firstKey = range("k", "m", { limit: 1 });
    const fiveTimes = (step: EtcdStep) => Array.from({ length: 5 }, () => step);
    const cases: [EtcdStep[], number][] = [
      [[all, ...fiveTimes(firstKey)], Failure.readsTooMuch],
      [[remove("k", keyOf(500)), remove(keyOf(500), "l"), ...fiveTimes(firstKey)], Failure.readsTooMuch],
      [[all, put("l", "", 0, PutFlag.ignoreValue), ...fiveTimes(firstKey)], Failure.readsTooMuch],
      [[all, put("own"), put("other", "v", 7)], Failure.leaseNotFound],
    ];
    const { items } = store.view;
    const cuts = vi.spyOn(items, "cut");
    const deletes = vi.spyOn(items, "delete");
    for (const [steps, failure] of cases) expect(store.txn(...steps)).toEqual({ failure });
    expect([cuts.mock.calls.length, deletes.mock.calls.length]).toEqual([0, 0]);
    // Keys that an earlier step deletes are not charged.
    expect(store.txn(remove("k", "m"), ...fiveTimes(range("k", "m")))[2][5][3]).toBe(0);
  });

  test("many deletes that are each too small to be lazy share the transaction's budget", { tags: "slow" }, () => {
    const store = filled(6500);
    const deletes = Array.from({ length: 13 }, (_, i) => remove(keyOf(500 * i), keyOf(500 * i + 500)));
    expect(store.txn(...deletes)).toEqual({ failure: Failure.readsTooMuch });
  });

  test("the history records a bulk delete in slices, and reads see all of it meanwhile", { tags: "slow" }, () => {
    const eager = filled(5000);
    const deferred = filled(5000);
    deferred.hooks.onWork = () => {};
    for (const store of [eager, deferred]) {
      store.txn(put(keyOf(1), "new"), remove("k", "\0"), put(keyOf(2), "again"));
      store.txn(put(keyOf(3)));
    }
    expect(deferred.historyBytes).toBeLessThan(2000);
    deferred.work();
    expect(deferred.historyBytes).toBeLessThan(eager.historyBytes / 2);
    const digest = (store: Store) =>
      JSON.stringify([store.query([1, keyOf(4000), 5000]), store.read(range("k", "l", { at: 5000 }))]);
    expect(digest(deferred) === digest(eager)).toBe(true);
    expect(deferred.historyBytes).toBe(eager.historyBytes);
  });

  test("a read at an earlier revision counts the newer keys that it skips as work", () => {
    const store = new Store();
    store.txn(put("z"));
    store.txn(...Array.from({ length: 1000 }, (_, i) => put(keyOf(i))));
    const workOf = (flags: number) => {
      const meter = new WorkBudget(Infinity);
      readTxn(store.view, [[], [range("k", "\0", { at: 2, flags })], []], meter).next();
      return meter.spent;
    };
    expect(workOf(0) - workOf(RangeFlag.countOnly)).toBeGreaterThan(1000);
  });

  test("a read counts the tombstones of a revoked lease as work", { tags: "slow" }, () => {
    const store = new Store();
    store.hooks.onWork = () => {};
    store.run([OpKind.etcdGrant, 1, 1000, ""]);
    store.txn(...Array.from({ length: 2200 }, (_, i) => put(keyOf(i), "v", i % 50 === 0 ? 0 : 1)));
    store.run([OpKind.etcdRevoke, 1]);
    const meter = new WorkBudget(Infinity);
    const { value } = readTxn(store.view, [[], [range("k", "l")], []], meter).next();
    expect(value).toMatchObject({ 2: [{ 1: { length: 44 }, 3: 44 }] });
    expect(meter.spent).toBeGreaterThan(2000);
    expect(store.read(range("k", "l", { at: 2 }))[1].length).toBe(2200);
  });

  test("values sort by their bytes, also if UTF-16 disagrees", () => {
    const store = new Store();
    const values = ["a", "é", "\uffff", "😀"];
    store.txn(...values.toReversed().map((value, i) => put(keyOf(i), value)));
    expect(store.read(range("k", "l", { target: SortTarget.value }))[1].map((row: string[]) => row[1])).toEqual(values);
  });
});

describe("the check before the log", () => {
  test("bounds the depth and the size of a transaction", () => {
    const nest = (depth: number): EtcdStep[] =>
      depth === 1 ? [range("k")] : [[StepKind.txn, [], nest(depth - 1), []]];
    const isValid = (steps: EtcdStep[]) => isWriteOp([OpKind.etcdTxn, [], steps, []]);
    expect(() => encode(new Store().txn(...nest(MAX_TXN_DEPTH)))).not.toThrow();
    expect(isValid(nest(MAX_TXN_DEPTH + 1))).toBe(false);
    expect(new Store().txn(...Array.from({ length: MAX_TXN_STEPS }, (_, i) => put(`${i}`)))[0]).toBe(2);
    expect(isValid(Array.from({ length: MAX_TXN_STEPS + 1 }, () => put("k")))).toBe(false);
  });

  test(
    "lets nothing through that throws in apply, or that a restored replica answers differently",
    { tags: "slow" },
    () => {
      const key = fc.constantFrom("", "\0", "a", "b", "c", "\u00ff");
      const small = fc.nat(4);
      const lease = fc.constantFrom(0, 0, 1, -1, 2n ** 60n);
      const value = fc.constantFrom("", "x", "é", new Uint8Array([255]));
      const junk = fc.constantFrom(null, -1, 1.5, 1n, "€", [], true);
      const compare = fc.tuple(key, key, small, fc.nat(3), fc.oneof(small, value, lease));
      const { step } = fc.letrec((tie) => ({
        step: fc.oneof(
          { maxDepth: 2 },
          fc.tuple(fc.constant(1), key, value, lease, fc.constantFrom(0, 0, 1, 2, 4, 7)),
          fc.tuple(fc.constant(2), key, key, fc.boolean()),
          fc.tuple(fc.constant(0), key, key, small, small, fc.nat(2), small, fc.nat(3), small, small, small, small),
          fc.tuple(
            fc.constant(3),
            fc.array(compare, { maxLength: 1 }),
            fc.array(tie("step"), { maxLength: 3 }),
            fc.array(tie("step"), { maxLength: 2 }),
          ),
        ),
      }));
      const steps = fc.array(step, { maxLength: 4 });
      const op = fc.oneof(
        {
          weight: 6,
          arbitrary: fc.tuple(fc.constant(OpKind.etcdTxn), fc.array(compare, { maxLength: 1 }), steps, steps),
        },
        fc.tuple(
          fc.constant(OpKind.etcdTxn),
          fc.constant([]),
          fc.tuple(fc.tuple(fc.nat(3), key, junk, junk)),
          fc.constant([]),
        ),
        fc.tuple(fc.constant(OpKind.etcdGrant), lease, fc.constant(1000), fc.constant("")),
        fc.tuple(fc.constantFrom(OpKind.etcdRevoke, OpKind.compact), fc.oneof(lease, junk)),
        fc.tuple(fc.constant(OpKind.putFor), key, value, fc.constant(1), fc.constant(1000)),
      );
      const property = fc.property(fc.array(op, { minLength: 10, maxLength: 20 }), (ops) => {
        const store = new Store();
        store.txn();
        for (const each of ops.map((sent) => decode(encode(sent))).filter(isWriteOp) as WriteOp[]) {
          const copy = store.copy();
          expect(encode(copy.run(each))).toEqual(encode(store.run(each)));
          expect([copy.read(range("", "\0")), copy.bytes]).toEqual([store.read(range("", "\0")), store.bytes]);
        }
      });
      fc.assert(property, { seed: SEED, numRuns: 60 });
    },
  );
});

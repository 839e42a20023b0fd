// @module-tag slow

// No command holds the thread for much longer than a slice, and no result depends on where it pauses.
import { describe, expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, type WriteOp } from "../../../kvraft/internal.js";
import { ListFlag } from "../../../kvraft/commands.js";
import { Internal, runSlice, SeededRandom, WorkBudget, workDone, type Steps } from "../../../runtime/index.js";
import { NO_LIMITS, type StateLimits } from "../../../service/internal.js";
import { Usage } from "../../../shards/server/usage.js";
import { randomWrites } from "../../harness/random-writes.js";
import { SEED } from "../../harness/runner/depth.js";
import { ALL, COSTLY_CASES, KEYS, leased, puts, times } from "./costly-cases.js";
import { leaseRowsOf } from "../../harness/leases.js";

const SLICE = 128;
/** A slice may end with one block of keys, which is the smallest step of the garbage collection. */
const MAX_WORK = 1200;

const contextOf = (rules: number, limits?: Partial<StateLimits>) => ({
  rules,
  limits: { ...NO_LIMITS, historyBytes: 1e7, ...limits },
});

/** A store that cleans up only when `work` is called. */
function storeAfter(ops: readonly WriteOp[], rules: number): KvStore {
  const store = new KvStore();
  store.hooks.onWork = () => {};
  for (const op of ops) store.apply(op, contextOf(rules));
  return store;
}

/** Runs the steps in slices, and returns their result, the most work of one slice, and the total. */
function inSlices<T>(steps: Steps<T>, slice = SLICE): { result: T; most: number; total: number } {
  const start = workDone();
  for (let most = 0; ;) {
    const budget = new WorkBudget(slice);
    const next = runSlice(steps, budget);
    most = Math.max(most, budget.spent);
    if (next.done === true) return { result: next.value, most, total: workDone() - start };
  }
}

const stateOf = (store: KvStore): string =>
  Array.from(store.canonicalSnapshot(), (chunk) => Buffer.from(chunk).toString("latin1")).join("");

describe.each(Object.entries(COSTLY_CASES).filter(([, cases]) => Object.keys(cases).length > 0))("%s", (_, cases) => {
  test.each(Object.entries(cases))("%s pauses", (_name, { before, op, rules = 3, limits }) => {
    const paused = storeAfter(before, rules);
    const whole = storeAfter(before, rules);
    const context = { index: 1, term: 1, ...contextOf(rules, limits) };
    const { result, most, total } = inSlices(paused[Internal.stepsOf](op as WriteOp, context)!);
    expect(total).toBeGreaterThan(2 * MAX_WORK);
    expect(most).toBeLessThan(MAX_WORK);
    expect(result).toEqual(whole.apply(op as WriteOp, context));
    expect(stateOf(paused) === stateOf(whole)).toBe(true);
  });
});

test("the change of the key order pauses", () => {
  const paused = storeAfter(puts("\uffee"), 1);
  const whole = storeAfter(puts("\uffee"), 1);
  const { most, total } = inSlices(paused[Internal.prepareRules](2));
  expect([most < MAX_WORK, total > 10 * MAX_WORK]).toEqual([true, true]);
  for (const store of [paused, whole]) store.onRules(2);
  const past = [QueryKind.list, "\uffee", "", "", 5, false, 3] as const;
  expect([stateOf(paused) === stateOf(whole), paused.query(past)]).toEqual([true, whole.query(past)]);
});

test("a reverse list skips the keys of a lease that is being purged by blocks", () => {
  const store = storeAfter([...leased(1), [OpKind.put, "a", ""], [OpKind.put, "z", ""], [OpKind.revoke, 1]], 3);
  const start = workDone();
  const page = store.query([QueryKind.list, "", "", "", 0, true, 0, ListFlag.reverse | ListFlag.withTtl]);
  expect(workDone() - start).toBeLessThan(KEYS);
  expect(page[1].map(([key]) => key)).toEqual(["z", "a"]);
});

test("a write to a full group pauses while it collects the garbage of other shards", () => {
  const store = storeAfter([], 3);
  const other = storeAfter([...puts(), ALL], 3);
  const usage = new Usage();
  for (const each of [store, other]) usage.add(each);
  const { result, most, total } = inSlices(
    usage.apply(store, [OpKind.put, "a", ""], contextOf(3, { stateBytes: 1000 })),
  );
  expect([result, most < MAX_WORK, total > 2 * MAX_WORK]).toEqual([1, true, true]);
});

test.each([1, 3])("random writes have the same results and history at every pause, in cluster version %i", (rules) => {
  const random = new SeededRandom(SEED + rules - 1);
  const paused = storeAfter([], rules);
  const whole = storeAfter([], rules);
  const context = contextOf(rules, { valueBytes: 200, stateBytes: 150_000 });
  for (const op of times(250, () => randomWrites(random)).flat()) {
    const result = inSlices(paused[Internal.applyInSteps](op, context), 1).result;
    const expected = whole.apply(op, context);
    if (JSON.stringify(result) !== JSON.stringify(expected)) expect(result, JSON.stringify(op)).toEqual(expected);
    if (random.next() < 0.01) paused.work();
  }
  const changes = [QueryKind.changes, "", 1] as const;
  expect(stateOf(paused) === stateOf(whole)).toBe(true);
  expect(JSON.stringify(paused.query(changes)) === JSON.stringify(whole.query(changes))).toBe(true);
});

test("an expiry of empty leases spares one that has got a key", () => {
  const store = storeAfter([...leased(3), [OpKind.deleteRange, "k/", "k/10001", ""]], 3);
  store.apply([OpKind.expire, 0, [1, 2, 3], true] as never, contextOf(3));
  expect([store.size, leaseRowsOf(store)]).toEqual([1, [[1, 1000, false]]]);
});

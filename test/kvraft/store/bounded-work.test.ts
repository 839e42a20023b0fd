// @module-tag slow

// No command holds the thread for much longer than a slice, and no result depends on where it pauses.
import { describe, expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, type TransactionOp, type WriteOp } from "../../../kvraft/index.js";
import { KEEP_LEASE, ListFlag, RANGE } from "../../../kvraft/commands.js";
import { StepKind } from "../../../kvraft/internal.js";
import { Internal, runSlice, SeededRandom, WorkBudget, workDone, type Steps } from "../../../runtime/index.js";
import { NO_LIMITS, type StateLimits } from "../../../service/index.js";
import { Usage } from "../../../shards/server/usage.js";
import { randomWrites } from "../../harness/random-writes.js";
import { SEED } from "../../harness/runner/depth.js";

const KEYS = 2500;
const SLICE = 128;
/** A slice may end with one block of keys, which is the smallest step of the garbage collection. */
const MAX_WORK = 1200;

const contextOf = (rules: number, limits?: Partial<StateLimits>) => ({
  rules,
  limits: { ...NO_LIMITS, historyBytes: 1e7, ...limits },
});
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));
const keyOf = (i: number, prefix = "k/"): string => `${prefix}${10_000 + i}`;
const transaction = (...ops: TransactionOp[]): WriteOp => [OpKind.transaction, [], ops, []];
const puts = (prefix = "k/", count = KEYS): WriteOp[] => times(count, (i) => [OpKind.put, keyOf(i, prefix), ""]);
const leased = (leases: number): WriteOp[] => [
  ...times(leases, (i): WriteOp => [OpKind.grant, 1 + i, 1000]),
  ...times(KEYS, (i): WriteOp => [OpKind.put, keyOf(i), "", 1 + (i % leases)]),
];
const ALL: TransactionOp = [OpKind.deleteRange, "", "", ""];

interface Case {
  readonly before: readonly WriteOp[];
  readonly op: unknown;
  readonly rules?: number;
  readonly limits?: Partial<StateLimits>;
}

const afterGarbage = (op: unknown): Case => ({ before: [...puts(), ALL], op, limits: { stateBytes: 1 } });

/** The costly cases of each kind of command. A kind without one does a constant amount of work. */
const CASES: Record<Exclude<keyof typeof OpKind, "read" | "get">, Record<string, Case>> = {
  put: {
    "into a store that is full of garbage": afterGarbage([OpKind.put, "a", ""]),
    "that keeps the TTL, into such a store": afterGarbage([OpKind.put, "a", "", KEEP_LEASE]),
  },
  touch: { "in a store that is full of garbage": afterGarbage([OpKind.touch, "a", 9, 1000]) },
  putIf: { "into a store that is full of garbage": afterGarbage([OpKind.putIf, "a", "", 0]) },
  append: { "to a store that is full of garbage": afterGarbage([OpKind.append, "a", ""]) },
  increment: {
    "in a store that is full of garbage": afterGarbage([OpKind.increment, "a", 1]),
    "with a TTL, in such a store": afterGarbage([OpKind.increment, "a", 1, 9, 1000]),
  },
  grant: { "in a store that is full of garbage": afterGarbage([OpKind.grant, 1, 1000]) },
  etcdGrant: { "in a store that is full of garbage": afterGarbage([OpKind.etcdGrant, 1, 1000, ""]) },
  delete: {},
  compact: {},
  checkpoint: {
    "that renews many leases": { before: leased(1000), op: [OpKind.checkpoint, 1, 0, times(1000, (i) => 1 + i)] },
  },
  putFor: {
    "that counts a long queue": { before: puts(), op: [OpKind.putFor, "k/me", "", 9, 1000, "k/"] },
    "into a store that is full of garbage": afterGarbage([OpKind.putFor, "a", "", 9, 1000]),
  },
  deleteRange: {
    "of a few hundred keys": { before: puts("k/", 500), op: ALL },
    "of many waiters": { before: puts("locks/x/"), op: ALL },
    "of leased keys in cluster version 1": { before: leased(1), op: ALL, rules: 1 },
  },
  revoke: {
    "of a small lease": { before: leased(2), op: [OpKind.revoke, 1] },
    "of a large lease in cluster version 1": { before: leased(1), op: [OpKind.revoke, 1], rules: 1 },
  },
  etcdRevoke: { "of a small lease": { before: leased(2), op: [OpKind.etcdRevoke, 1] } },
  expire: { "of many leases": { before: leased(500), op: [OpKind.expire, 0, times(500, (i) => 1 + i)] } },
  transaction: {
    "of many small deletes": {
      before: puts(),
      op: transaction(...times(25, (i): TransactionOp => [OpKind.deleteRange, `k/${100 + i}`, "", ""])),
    },
    "that deletes a large range and finds the store still full": {
      before: puts(),
      op: transaction(ALL, [OpKind.put, "a", "x".repeat(1000)], [OpKind.put, "b", ""]),
      limits: { stateBytes: 1200 },
    },
    "with many range conditions": {
      before: puts(),
      op: [OpKind.transaction, times(400, () => ["k/", RANGE, KEYS, KEYS, "", ""]), [], []],
    },
  },
  etcdTxn: {
    "that puts into a store that is full of garbage": afterGarbage([
      OpKind.etcdTxn,
      [],
      [[StepKind.put, "a", "", 0, 0]],
      [],
    ]),
    "whose range crosses a lease that is being purged": {
      before: [...leased(1), ...times(50, (i): WriteOp => [OpKind.put, `${keyOf(50 * i)}+`, ""]), [OpKind.revoke, 1]],
      op: [OpKind.etcdTxn, [], [[StepKind.range, "k/", "k0", 0, 0, 0, 0, 0, 0, 0, 0, 0]], []],
    },
    "that deletes a large range and finds the store still full": {
      before: puts(),
      op: [
        OpKind.etcdTxn,
        [],
        [
          [StepKind.delete, "k/", "k0", false],
          [StepKind.put, "a", "", 0, 0],
        ],
        [],
      ],
      limits: { stateBytes: 1 },
    },
  },
};

/** A store that cleans up only when `work` is called. */
function storeAfter(ops: readonly WriteOp[], rules: number): KvStore {
  const store = new KvStore();
  store[Internal.hooks].onWork = () => {};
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

test("every kind of command has its cases", () => {
  expect([...Object.keys(CASES), "read", "get"].sort()).toEqual(Object.keys(OpKind).sort());
});

describe.each(Object.entries(CASES).filter(([, cases]) => Object.keys(cases).length > 0))("%s", (_, cases) => {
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

test("a subclass that overrides apply sees every command", () => {
  class Logged extends KvStore {
    override apply(...args: Parameters<KvStore["apply"]>) {
      return super.apply(...args);
    }
  }
  expect(new Logged()[Internal.stepsOf](ALL as WriteOp, contextOf(3))).toBeUndefined();
});

test("the commands that a subclass adds need no higher cluster version", () => {
  const own = [{ type: "swap" }, ["swap", "a", "b"], ["toString"], "6 apples", [-1]];
  for (const command of own) expect(new KvStore().minRules(command as never)).toBe(1);
});

test("an expiry of empty leases spares one that has got a key", () => {
  const store = storeAfter([...leased(3), [OpKind.deleteRange, "k/", "k/10001", ""]], 3);
  store.apply([OpKind.expire, 0, [1, 2, 3], true] as never, contextOf(3));
  expect([store.size, store.leases.rows()]).toEqual([1, [[1, 1000, false]]]);
});

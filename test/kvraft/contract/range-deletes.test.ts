// @module-tag slow
// `deleteRangeOnCommit`: its results beside a plain Map, its place among the other calls, and what it refuses.

import { describe, expect, test } from "vitest";

import { valueAfter, WriteBuffer } from "../../../kvraft/client/transactions/write-buffer.js";
import {
  countKeys,
  deleteRangeOnCommit,
  incrementOnCommit,
  makeClerk,
  OpKind,
  INCREMENT_STEP,
} from "../../../kvraft/internal.js";
import { dryOpsOf } from "../../../kvraft/store/dry-run.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { onEveryClerk } from "./clerks.js";

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i));
const pairsOf = ({ entries }) => entries.map(({ key, value }) => [key, value]);
const byBytes = (a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b));

onEveryClerk("a record, its children and a counter change together", async ({ kv }) => {
  const keys = ["t/users/1", "t/posts/1/a", "t/posts/1/b", "t/posts/10/a"];
  await Promise.all([...keys.map((key) => kv.put(key, "ada")), kv.put("t/users", "1")]);
  const remove = () =>
    kv.transaction(async (tx) => {
      tx.put("t/removed", await tx.get("t/users/1"));
      tx.delete("t/users/1");
      deleteRangeOnCommit(tx, "t/posts/1/");
      incrementOnCommit(tx, "t/users", -1, { atLeast: 0 });
    });
  await remove();
  await kv.put("t/posts/1/c", "late");
  await expect(remove()).rejects.toMatchObject({ code: "OUT_OF_BOUNDS" });
  expect(Object.fromEntries(pairsOf(await kv.list("t/")))).toEqual({
    "t/posts/1/c": "late",
    "t/posts/10/a": "ada",
    "t/removed": "ada",
    "t/users": "0",
  });
});

describe("random transactions equal those on a plain Map", () => {
  // The last two keys sort differently as bytes and as JavaScript strings.
  const KEYS = ["a", "a/1", "a/2", "a/3", "a/4", "ab", "b/1", "b/2", "b/\ue000", "b/😀"];
  const PREFIXES = ["", "a", "a/", "a/2", "b/"];

  function randomRange(random) {
    const pick = (items) => items[random.int(0, items.length - 1)];
    const prefix = pick(PREFIXES);
    const inside = KEYS.filter((key) => key.startsWith(prefix));
    const bounds = {
      ...pick([{}, {}, { from: pick(inside) }, { after: pick(inside) }]),
      ...pick([{}, { before: pick(inside) }]),
    };
    const { from, after, before } = bounds;
    const has = (key) =>
      key.startsWith(prefix) &&
      (from === undefined || byBytes(key, from) >= 0) &&
      (after === undefined || byBytes(key, after) > 0) &&
      (before === undefined || byBytes(key, before) < 0);
    return { prefix, bounds, has };
  }

  /** Each makes one step in `tx`, and the same in `map`, whose entries are `{ value, hasTtl }`. */
  const STEPS = {
    put: (tx, map, key, random) => {
      const value = `${random.int(0, 9)}`;
      const lifetime = [undefined, { ttlMs: 1e9 }, { keepTtl: true }][random.int(0, 2)];
      tx.put(key, value, lifetime);
      map.set(key, { value, hasTtl: lifetime?.keepTtl ? map.get(key)?.hasTtl === true : lifetime !== undefined });
    },
    delete: (tx, map, key) => {
      tx.delete(key);
      map.delete(key);
    },
    increment: (tx, map, key, random) => {
      const isTimed = random.int(0, 1) === 1;
      incrementOnCommit(tx, key, 1, isTimed ? { ttlMs: 1e9 } : {});
      map.set(key, { value: `${Number(map.get(key)?.value ?? 0) + 1}`, hasTtl: map.get(key)?.hasTtl ?? isTimed });
    },
    deleteRange: (tx, map, _key, random) => {
      const { prefix, bounds, has } = randomRange(random);
      deleteRangeOnCommit(tx, prefix, bounds);
      for (const key of KEYS.filter(has)) map.delete(key);
    },
    get: async (tx, map, key) => expect(await tx.get(key)).toBe(map.get(key)?.value ?? ""),
    entry: async (tx, map, key) => expect((await tx.entry(key))?.value).toBe(map.get(key)?.value),
    list: async (tx, map, _key, random) => {
      const prefix = PREFIXES[random.int(0, PREFIXES.length - 1)];
      const limit = random.int(1, 11);
      const reverse = random.int(0, 1) === 1;
      const keys = [...map.keys()].filter((key) => key.startsWith(prefix)).sort(byBytes);
      const right = (reverse ? keys.toReversed() : keys).slice(0, limit).map((key) => [key, map.get(key).value]);
      const found = await tx.list(prefix, { limit, reverse });
      expect([pairsOf(found), found.more]).toEqual([right, keys.length > limit]);
    },
  };
  const NAMES = [...Object.keys(STEPS), "put", "put", "increment"];

  test("in random transactions", () =>
    clerkStory(4, { size: 1 }, async ({ clerk, runtime: { random } }) => {
      const map = new Map();
      for (let round = 0; round < 100; round++) {
        let runs = 0;
        await clerk.transaction(async (tx) => {
          expect(++runs).toBe(1);
          for (let steps = random.int(1, 12); steps > 0; steps--) {
            await STEPS[NAMES[random.int(0, NAMES.length - 1)]](tx, map, KEYS[random.int(0, KEYS.length - 1)], random);
          }
        });
        const { entries } = await clerk.list("", { withTtl: true });
        const stored = entries.map(({ key, value, remainingMs }) => [
          key,
          { value, hasTtl: remainingMs !== undefined },
        ]);
        expect(new Map(stored)).toEqual(map);
      }
    }));
});

onEveryClerk("keepTtl keeps a buffered TTL across a range delete with a non-ASCII bound", async ({ kv }) => {
  const ttlMs = 3_600_000;
  await kv.transaction((tx) => {
    tx.put("t/a", "first", { ttlMs });
    deleteRangeOnCommit(tx, "t/b/", { before: "t/b/～" });
    tx.put("t/a", "second", { keepTtl: true });
  });
  const { entries } = await kv.list("t/", { withTtl: true });
  expect(entries).toMatchObject([{ key: "t/a", value: "second" }]);
  expect(entries[0].remainingMs).toBeGreaterThan(ttlMs - 10_000);
});

test("the work of a transaction grows with its steps, and not with their square", () => {
  const steps = times(5000, (i) => [
    [OpKind.deleteRange, "a/", "", ""],
    [OpKind.put, `a/${i}`, ""],
  ]).flat();
  expect([...dryOpsOf(steps)].length).toBeLessThanOrEqual(2 * steps.length);
  const buffer = new WriteBuffer();
  for (let i = 0; i < 5000; i++) buffer.add([INCREMENT_STEP, "id", 1, null, null]);
  expect([buffer.netWritesOf("id").length, valueAfter(buffer.netWritesOf("id"), "7")]).toEqual([1, "5007"]);
});

describe("among other calls", () => {
  test("it reads nothing, so a key that another Clerk adds meanwhile is deleted without a conflict", () =>
    clerkStory(1, {}, async ({ clerk, cluster, runtime }) => {
      const other = makeClerk(cluster.clientEnds(), { runtime });
      let runs = 0;
      await clerk.transaction(async (tx) => {
        runs++;
        deleteRangeOnCommit(tx, "a/");
        expect(await tx.get("a/1")).toBe("");
        await other.put("a/1", "new");
      });
      expect([runs, await countKeys(other, "a/")]).toEqual([1, 0]);
    }));

  test("earlier calls under its prefix go first, and later writes and transactions wait for it", () =>
    clerkStory(1, {}, async ({ clerk, runtime: { clock } }) => {
      await clerk.put("a/read", "old");
      const order = [];
      let runs = 0;
      const calls = [
        clerk.get("a/read"),
        clerk.transaction((tx) => (tx.put("a/early", ""), clock.sleep(20))),
        clerk.transaction((tx) => (deleteRangeOnCommit(tx, "a/"), clock.sleep(40))),
        clerk.put("a/late", "kept"),
        clerk.transaction((tx) => (runs++, tx.get("a/read"))),
      ];
      const results = await Promise.all(calls.map((call, position) => call.finally(() => order.push(position))));
      expect([results[0], results[4], runs, order.slice(0, 3)]).toEqual(["old", "", 1, [0, 1, 2]]);
      expect(pairsOf(await clerk.list("a/"))).toEqual([["a/late", "kept"]]);
    }));

  test("it resolves before a later put in the same reply, and a get between them finds nothing", () =>
    clerkStory(1, {}, async ({ clerk, runtime: { clock } }) => {
      await clerk.put("a/1", "old");
      const remove = () => clerk.transaction((tx) => deleteRangeOnCommit(tx, "a/"));
      const order = [];
      await Promise.all(
        [remove(), clerk.put("a/1", "new")].map((call, position) => call.then(() => order.push(position))),
      );
      const removed = remove();
      // A get waits only for a transaction that is committing.
      await clock.sleep(0.001);
      const [found] = await Promise.all([clerk.get("a/1"), clerk.put("a/1", "last"), removed]);
      expect([order, found]).toEqual([[0, 1], ""]);
    }));

  test("a list does not see a later range delete, and takes few requests to skip an earlier one", () =>
    clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
      await clerk.compare([], [...times(1000, (i) => ["put", `a/${i}`, ""]), ["put", "b", "last"]]);
      await clerk.transaction(async (tx) => {
        deleteRangeOnCommit(tx, "a/");
        const listed = tx.list("", { limit: 1 });
        deleteRangeOnCommit(tx, "b");
        expect(pairsOf(await listed)).toEqual([["b", "last"]]);
      });
      expect(tap.calls.filter(({ method }) => method.endsWith("Ask")).length).toBeLessThan(15);
    }));
});

test.each([
  ["an unknown option", (tx) => deleteRangeOnCommit(tx, "a", { exact: true }), "no option exact"],
  ["a null bound", (tx) => deleteRangeOnCommit(tx, "a", { before: null }), "is null"],
  ["from together with after", (tx) => deleteRangeOnCommit(tx, "a", { from: "a", after: "a" }), "pass one"],
  ["an end key in place of the options", (tx) => deleteRangeOnCommit(tx, "a", "b"), "must be an object"],
  ["a missing prefix", (tx) => deleteRangeOnCommit(tx), "a key must be"],
  ["a wrapper of tx", (tx) => deleteRangeOnCommit({ ...tx }, "a"), "not a wrapper"],
])("%s is refused, and nothing is deleted", (_, body, message) =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await clerk.put("a", "kept");
    const refused = { code: "INVALID_ARGUMENT", message: expect.stringContaining(message) };
    await expect(clerk.transaction(body)).rejects.toMatchObject(refused);
    expect(await clerk.get("a")).toBe("kept");
  }),
);

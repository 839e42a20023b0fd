// @module-tag slow
// A transaction takes 10,000 reads and 10,000 writes.

import { expect, test } from "vitest";

import { countKeys, deleteRangeOnCommit, incrementOnCommit } from "../../../kvraft/index.js";
import { pinned } from "../../harness/runner/variants.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { onEveryClerk } from "./clerks.js";

const MAX = 10_000;
const keysOf = (count, prefix = "t/") => Array.from({ length: count }, (_, i) => `${prefix}${i}`);
const readAll = (tx, keys) => Promise.all(keys.map((key) => tx.get(key)));
const refusal = (message) => ({
  code: "INVALID_ARGUMENT",
  message: expect.stringMatching(message),
  maybeApplied: false,
});

onEveryClerk(
  "the largest transaction commits as one revision",
  pinned("connect with a default timeout"),
  async ({ kv }) => {
    const keys = keysOf(MAX);
    let revision = 0;
    const body = async (tx) => {
      await readAll(tx, keys);
      for (const key of keys) incrementOnCommit(tx, key, 1, { atLeast: 0, atMost: 1, ttlMs: 600_000 });
    };
    await kv.transaction(body, { timeoutMs: 120_000, onRevision: (committed) => (revision = committed) });
    for await (const item of kv.watch("t/", { from: revision })) {
      expect([item.revision, item.changes.length]).toEqual([revision, MAX]);
      break;
    }
  },
);

test("the largest compare fits into an ordinary user's request", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const secret = await cluster.connect().users.set("app", { read: ["t/"], write: ["t/"] });
    await cluster.runtime.clock.sleep(1500);
    const { clerk } = cluster.connect({ secret });
    const keys = keysOf(MAX);
    const puts = keys.map((key) => ["put", key, "", { ttlMs: 600_000 }]);
    const absent = keys.map((key) => [key, "version", "=", 0]);
    const { ok, results } = await clerk.compare(absent, puts, puts);
    expect([ok, results.length, await countKeys(clerk, "t/")]).toEqual([true, MAX, MAX]);
    const outside = clerk.compare([], puts.with(MAX - 1, ["put", "other", ""]));
    await expect(outside).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  }));

test.each([
  [
    "writes",
    (kv) => kv.transaction((tx) => keysOf(MAX + 1).forEach((key) => tx.put(key, ""))),
    /at most 10000.*writes 10001/,
  ],
  [
    "reads",
    (kv) => kv.transaction(async (tx) => (await readAll(tx, keysOf(MAX + 1)), tx.put("k", ""))),
    /at most 10000.*reads 10001/,
  ],
  [
    "steps",
    (kv) =>
      kv.compare(
        [],
        keysOf(MAX + 1).map((key) => ["put", key, ""]),
      ),
    /at most 10000 elements; one has 10001/,
  ],
  [
    "bytes",
    (kv) => kv.transaction((tx) => keysOf(MAX).forEach((key) => tx.put(key, "x".repeat(1700)))),
    /at most 16 MiB/,
  ],
])("the refusal of too many %s names the limit", (_, call, message) =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    await expect(call(clerk)).rejects.toMatchObject(refusal(message));
    expect(tap.requests).toEqual([]);
  }),
);

test("a transaction that only reads has no limit, and an incremented key does not count as read", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await clerk.transaction(async (tx) => {
      await readAll(tx, keysOf(MAX, "read/"));
      incrementOnCommit(tx, "t/0");
    });
    const values = await clerk.transaction((tx) => readAll(tx, keysOf(MAX + 1)));
    expect(values.filter((value) => value === "1")).toHaveLength(1);
  }));

test("an increment that is refused after a large range delete is named by its key", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await clerk.compare(
      [],
      keysOf(MAX, "old/").map((key) => ["put", key, ""]),
    );
    const body = (tx) => {
      incrementOnCommit(tx, "old/5-count");
      deleteRangeOnCommit(tx, "old/");
      for (const key of keysOf(5000)) incrementOnCommit(tx, key, 1, { atMost: key === "t/4000" ? 0 : 1 });
    };
    await expect(clerk.transaction(body)).rejects.toMatchObject({ code: "OUT_OF_BOUNDS", key: "t/4000" });
    expect(await countKeys(clerk, "")).toBe(MAX);
  }));

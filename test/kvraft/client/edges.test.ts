// @module-tag slow

import { describe, expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, type Changes, type Clerk } from "../../../kvraft/internal.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { track } from "../../harness/waiting.js";

// Edge cases that a new user meets first: default settings, overlapping calls and invalid arguments.

const firstOf = async (changes: AsyncIterable<Changes>): Promise<Changes> =>
  (await changes[Symbol.asyncIterator]().next()).value as Changes;

describe("a watch", () => {
  test("sees the write that its client makes right after it", () =>
    clerkStory(30, {}, async ({ cluster, clerk }) => {
      await clerk.put("k", "before");
      cluster.network.reliable(false);
      const changes = clerk.watch("k");
      const [, , read] = await Promise.all([clerk.put("k", "1"), clerk.put("k", "2"), clerk.get("k")]);
      expect(read).toBe("2");
      await clerk.put("k", "3");
      expect(await firstOf(changes)).toMatchObject({ revision: 2, changes: [{ entry: { value: "1" } }] });
    }));

  test("holds up no write once it is aborted, and a write that waited for it can time out", () =>
    clerkStory(3, {}, async ({ cluster, clerk, runtime }) => {
      const over = new AbortController();
      for (const server of [0, 1, 2]) cluster.isolate(server);
      clerk.watch("k", { signal: over.signal });
      const early = track(clerk.put("k", "early", { timeoutMs: 100 }));
      const patient = clerk.append("k", "patient");
      await runtime.clock.sleep(200);
      expect(early.error).toMatchObject({ code: "TIMEOUT", maybeApplied: false });
      over.abort();
      cluster.heal();
      await patient;
      expect(await clerk.get("k")).toBe("patient");
    }));

  test("outlasts many changes and the crash of its leader, though snapshots must be small", () =>
    clerkStory(3, { maxRaftState: 1000 }, async ({ cluster, clerk, runtime }) => {
      const seen = firstOf(clerk.watch("a/"));
      for (let i = 0; i < 100; i++) await clerk.put("other", String(i));
      cluster.shutdown(await cluster.leader());
      await runtime.clock.sleep(10_000);
      await clerk.put("a/1", "v");
      expect(await seen).toMatchObject({ revision: 101 });
    }));

  test("resumes from what a small snapshot has kept", async () => {
    const store = new KvStore(5000);
    const restored = new KvStore();
    const by = { rules: 1, limits: { ...NO_LIMITS, historyBytes: 1e6 } };
    for (let i = 0; i < 100; i++) store.apply([OpKind.put, "k", "v"], by);
    await restored.restore(Array.from(store.snapshot(), (chunk) => Uint8Array.from(chunk)));
    expect(restored.query([QueryKind.changes, "", 81])).toEqual([82]);
    expect(restored.query([QueryKind.changes, "", 82])).toEqual(store.query([QueryKind.changes, "", 82]));
  });

  test("delivers nothing more after its signal was aborted", () =>
    clerkStory(1, {}, async ({ clerk }) => {
      for (const value of ["1", "2"]) await clerk.put("k", value);
      const over = new AbortController();
      const changes = clerk.watch("k", { from: 1, signal: over.signal })[Symbol.asyncIterator]();
      await changes.next();
      over.abort();
      await expect(changes.next()).rejects.toMatchObject({ code: "ABORTED" });
    }));
});

test("revision 0 is the empty store", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    const { revision } = await clerk.list("");
    await clerk.put("k", "v");
    expect(await clerk.list("", { at: revision })).toEqual({ entries: [], revision: 0, more: false });
    const changes = clerk.watch("", { from: revision });
    await clerk.put("k", "w");
    expect(await firstOf(changes)).toMatchObject({ revision: 1 });
  }));

test("a transaction runs again if its body has wrapped the error of a read", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    const read = await clerk.transaction(async (tx) => {
      // No later read can request the revision of the empty store.
      if ((await tx.get("a")) === "") await clerk.put("a", "1");
      return tx.get("b").catch((cause: unknown) => Promise.reject(new Error("cannot load b", { cause })));
    });
    expect(read).toBe("");
  }));

const MIB = "x".repeat(1 << 20);
const nothing = undefined as never;

test.each<[string, (clerk: Clerk) => unknown]>([
  ["a value must be", (clerk) => clerk.transaction((tx) => tx.put("k", nothing))],
  ["the body of a transaction", (clerk) => clerk.transaction(nothing)],
  [
    "may take at most 16 MiB",
    (clerk) => clerk.transaction((tx) => Array.from({ length: 17 }, (_, i) => tx.put(`${i}`, MIB))),
  ],
  ["compare takes lists", (clerk) => clerk.compare(nothing, [])],
  ["compare takes lists", (clerk) => clerk.compare([null as never], [])],
  [
    "a value in then[1] of compare must be a string or a Uint8Array, not object",
    (clerk) =>
      clerk.compare(
        [],
        [
          ["get", "k"],
          ["put", "k", {}],
        ],
      ),
  ],
  ["a text in otherwise[0] of compare", (clerk) => clerk.compare([], [], [["append", "k", nothing]])],
  ["a key in then[0] of compare", (clerk) => clerk.compare([], [["delete", 7 as never]])],
  ['the kind of then[0] of compare must be one of "put"', (clerk) => clerk.compare([], [["set", "k", "v"] as never])],
  ["a key in comparisons[0]", (clerk) => clerk.compare([[nothing, "version", "=", 1]], [])],
  ["the field in comparisons[0]", (clerk) => clerk.compare([["k", "revision" as never, "=", 1]], [])],
  ["the relation in comparisons[0]", (clerk) => clerk.compare([["k", "version", "==" as never, 1]], [])],
  ['must be a non-negative integer, not "1"', (clerk) => clerk.compare([["k", "version", "=", "1"]], [])],
  ["a value in comparisons[0]", (clerk) => clerk.compare([["k", "value", "=", nothing]], [])],
  [
    "at most 10000 elements",
    (clerk) =>
      clerk.compare(
        [],
        Array.from({ length: 10_001 }, () => ["get", "k"]),
      ),
  ],
  [
    'a number of milliseconds, or like { cron: "0 3 * * *" }, not "60000"',
    (clerk) => clerk.every("job", "60000" as never, () => {}),
  ],
  ["the options of deleteRange", (clerk) => clerk.deleteRange("n", "o" as never)],
  ["the options of list", (clerk) => clerk.list("", 10 as never)],
  ["the job is missing", (clerk) => clerk.every("job", 1000, nothing)],
])("a wrong call says %j, and harms no other one", (words, call) =>
  clerkStory(1, {}, async ({ clerk }) => {
    await clerk.put("neighbour", "a");
    const wrong = track((async () => await call(clerk))());
    await clerk.transaction((tx) => tx.put("other", "b"));
    expect(wrong.error).toMatchObject({ code: "INVALID_ARGUMENT", message: expect.stringContaining(words) });
    expect((await clerk.list("")).entries.map(({ key }) => key)).toEqual(["neighbour", "other"]);
  }),
);

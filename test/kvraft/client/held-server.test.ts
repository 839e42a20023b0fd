// @module-tag slow
// A server of 0.13.0 may serve below cluster version 6. The Clerk then fails each call whose result could be wrong.
// These tests change the replies of a current server into those of such a server.

import { expect, test } from "vitest";

import { ListResultAt, QueryKind } from "../../../kvraft/commands.js";
import { countKeys, deleteRangeOnCommit, incrementOnCommit } from "../../../kvraft/index.js";
import { readValue, unwrappedCoreOf } from "../../../kvraft/internal.js";
import { Status } from "../../../service/messages.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const TOO_LOW = { code: "VERSION_TOO_LOW", message: expect.stringContaining("maxClusterVersion"), maybeApplied: false };
const IN_FORCE_AT = 3;
const keysOf = (count) => Array.from({ length: count }, (_, i) => `t/${i}`);
const firstOf = (items) => items[Symbol.asyncIterator]().next();

/** Returns a result without the fields that cluster version 1 lacks. */
function resultInVersion1(query, result) {
  if (query[0] === QueryKind.list) return result.slice(0, ListResultAt.total);
  return query[0] === QueryKind.changes ? result.slice(0, 2) : result;
}

function holdAt(tap, version: number): void {
  tap.onReply = (reply, { method, args }) => {
    if (reply?.[0] !== Status.ok) return reply;
    if (method.endsWith("Rules")) return reply.with(2, reply[2].with(IN_FORCE_AT, version));
    if (!method.endsWith("Ask") || version > 1) return reply;
    const results = reply[2].map((result, i) => result && resultInVersion1(args[0][i], result));
    return reply.with(2, results);
  };
}

test.each([
  ["an increment in a transaction", 5, (kv) => kv.transaction((tx) => incrementOnCommit(tx, "t/0"))],
  ["an increment with bounds", 5, (kv) => kv.increment("t/0", 1, { atMost: 5 })],
  ["1,025 puts", 6, (kv) => kv.transaction((tx) => keysOf(1025).forEach((key) => tx.put(key, "")))],
  [
    "1,025 comparisons",
    6,
    (kv) =>
      kv.compare(
        keysOf(1025).map((key) => [key, "version", "=", 0]),
        [],
      ),
  ],
  [
    "1,025 steps that do not run",
    6,
    (kv) =>
      kv.compare(
        [],
        [],
        keysOf(1025).map((key) => ["delete", key]),
      ),
  ],
  ["a list with TTLs", 3, (kv) => kv.list("t/", { withTtl: true })],
  ["a range delete with a bound above U+D7FF", 2, (kv) => kv.deleteRange("t/", { before: "t/～" })],
  ["the same in a transaction", 2, (kv) => kv.transaction((tx) => deleteRangeOnCommit(tx, "t/", { from: "t/～" }))],
])("for %s, the Clerk asks for cluster version %i, and fails only that call without it", (_, needed, call) =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    holdAt(tap, needed - 1);
    const [refused] = await Promise.all([call(clerk).catch((error) => error), clerk.put("t/0", "later")]);
    expect(refused).toMatchObject(TOO_LOW);
    expect(tap.calls.find(({ method }) => method.endsWith("Rules")).args).toEqual([true, needed]);
    expect((await clerk.list("t/")).entries).toMatchObject([{ key: "t/0", value: "later" }]);
  }),
);

test("1,024 writes need no higher cluster version", () =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    holdAt(tap, 4);
    await clerk.transaction((tx) => keysOf(1024).forEach((key) => tx.put(key, "")));
    expect(await countKeys(clerk, "t/")).toBe(1024);
  }));

test.each([
  ["a watch", (kv) => firstOf(kv.watch("t/"))],
  ["a watch from a revision", (kv) => firstOf(kv.watch("t/", { from: 1 }))],
  ["a wait for a lock", (kv) => kv.lock("door").then(() => kv.lock("door"))],
  ["a count", (kv) => countKeys(kv, "t/")],
  ["a list that ends with a key above U+D7FF", (kv) => kv.list("t/")],
  ["a list with such a bound", (kv) => kv.list("t/", { before: "t/～", limit: 1 })],
  ["such a list in a transaction", (kv) => kv.transaction((tx) => tx.list("t/"))],
])("%s fails at cluster version 1", (_, call) =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    for (const key of ["t/a", "t/😀"]) await clerk.put(key, "");
    holdAt(tap, 1);
    await expect(call(clerk)).rejects.toMatchObject(TOO_LOW);
    await clerk.close();
  }),
);

test.each([false, true])("a page in UTF-16 order fails, also if its last key is plain (reverse: %s)", (reverse) =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    for (const key of ["t/a", "t/b～", "t/b😀", "t/c"]) await clerk.put(key, "");
    expect((await clerk.list("t/", { reverse })).entries).toHaveLength(4);
    tap.onReply = (reply, { method }) => {
      if (reply?.[0] !== Status.ok || !method.endsWith("Ask")) return reply;
      const [first, second, third, last] = reply[2][0][ListResultAt.rows];
      return reply.with(2, [reply[2][0].with(ListResultAt.rows, [first, third, second, last])]);
    };
    await expect(clerk.list("t/", { reverse })).rejects.toMatchObject(TOO_LOW);
  }),
);

test("if a reply has a TTL but no time left, as at cluster version 2, only a read of the whole entry fails", () =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    await clerk.put("t", "7", { ttlMs: 60_000 });
    tap.onReply = (reply, { method }) => {
      if (reply?.[0] !== Status.ok || !method.endsWith("Ask")) return reply;
      return reply.with(2, [reply[2][0].with(1, reply[2][0][1].slice(0, -1))]);
    };
    await expect(clerk.entry("t")).rejects.toMatchObject(TOO_LOW);
    await expect(clerk.transaction((tx) => tx.entry("t"))).rejects.toMatchObject(TOO_LOW);

    const onRevision = () => {};
    expect(await clerk.get("t", { onRevision })).toBe("7");
    expect(await clerk.read("t", { onRevision })).toMatchObject({ value: "7" });
    expect(await clerk.transaction((tx) => tx.get("t"))).toBe("7");
    expect(await clerk.transaction((tx) => tx.getJSON("t"))).toBe(7);
    expect(await readValue(unwrappedCoreOf(clerk), "t", {})).toMatchObject({ value: "7" });
  }));

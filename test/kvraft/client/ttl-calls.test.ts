// @module-tag slow
// The calls that set, keep and report a key's TTL, and lists in reverse.
import { describe, expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, type Clerk, type Entry, ListFlag } from "../../../kvraft/internal.js";
import { SeededRandom, type Clock } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { randomWrites } from "../../harness/random-writes.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { shardStory } from "../../harness/sim/shard-story.js";
import { SEED } from "../../harness/runner/depth.js";

type Tell = (clerk: Clerk, clock: Clock) => Promise<void>;

const keysOf = (entries: readonly Entry[]): string[] => entries.map(({ key }) => key);
/** The server rounds up, so the rounding error of a fractional time can add a millisecond. */
const about = (ms: number) => expect.toSatisfy((found: number) => found <= ms + 1 && found > ms - 300);
const fails = (call: Promise<unknown>, code: string): Promise<void> => expect(call).rejects.toMatchObject({ code });

async function scanned(entries: AsyncIterable<Entry>): Promise<Entry[]> {
  const all: Entry[] = [];
  for await (const entry of entries) all.push(entry);
  return all;
}

/** With this reply limit, a page holds about ten keys of 900 bytes. */
const config = { maxEntryBytes: 20_000 };

const plain = (tell: Tell) => () => clerkStory(1, { config }, ({ clerk, runtime }) => tell(clerk, runtime.clock));
const sharded = (tell: Tell) =>
  shardStory(
    (scene) => tell(scene.clerk(), scene.runtime.clock),
    () => ({ config }),
    1,
  );

describe.each([
  ["a plain store", plain],
  ["a sharded store", sharded],
])("%s", (_, story) => {
  test(
    "a slow scan gives the time that each key has left when it is yielded",
    story(async (clerk, clock) => {
      await Promise.all(["a/1", "a/2", "b/1"].map((key) => clerk.put(key, "", { ttlMs: 9000 })));
      const left: unknown[] = [];
      for await (const { remainingMs } of clerk.scan("", { withTtl: true })) {
        left.push(remainingMs);
        await clock.sleep(5000);
      }
      expect(left).toEqual([about(9000), about(4000), 0]);
    }),
  );

  test(
    "increment gives a TTL only to a counter that it creates",
    story(async (clerk, clock) => {
      await clerk.put("a/permanent", "5");
      expect(await clerk.increment("a/permanent", 1, { ttlMs: 3000 })).toBe(6);
      expect(await clerk.increment("a/n", 1, { ttlMs: 3000 })).toBe(1);
      await clock.sleep(2000);
      expect(await clerk.increment("a/n", 2, { ttlMs: 9000 })).toBe(3);
      expect(await clerk.entry("a/n")).toMatchObject({ ttlMs: 3000, remainingMs: about(1000) });
      await clock.sleep(1200);
      expect(await clerk.increment("a/n", 1, { ttlMs: 3000 })).toBe(1);
      expect(await clerk.entry("a/permanent")).not.toHaveProperty("remainingMs");
    }),
  );

  test(
    "touch replaces a TTL or lease, keeps the value, and creates no key",
    story(async (clerk, clock) => {
      const lease = await clerk.lease({ folder: "a" });
      const value = Uint8Array.of(1, 2);
      await clerk.put("a/leased", value, { lease });
      await clerk.put("a/short", "x".repeat(2000), { ttlMs: 1000 });
      const touched = await Promise.all(["a/leased", "a/short", "a/absent"].map((key) => clerk.touch(key, 3000)));
      expect(touched).toEqual([true, true, false]);
      await lease.release();
      await clock.sleep(2000);
      expect((await clerk.list("a/", { withTtl: true })).entries).toMatchObject([
        { value, remainingMs: about(1000) },
        { value: "x".repeat(2000), remainingMs: about(1000) },
      ]);
      await clock.sleep(1200);
      expect((await clerk.list("a/")).entries).toEqual([]);
      await fails(clerk.touch("a/short", 0), "INVALID_ARGUMENT");
    }),
  );

  test(
    "every kind of put can keep the TTL",
    story(async (clerk, clock) => {
      const keepTtl = true;
      await clerk.put("a/k", "0", { ttlMs: 3000 });
      await clock.sleep(2000);
      await clerk.put("a/k", "1", { keepTtl });
      await clerk.putJSON("a/k", 2, { keepTtl });
      await clerk.putIf("a/k", "3", (await clerk.read("a/k"))!.version, { keepTtl });
      await clerk.compare([], [["put", "a/k", "4", { keepTtl }]]);
      await clerk.transaction((tx) => {
        tx.put("a/k", "5", { keepTtl });
        tx.put("a/buffered", "", { ttlMs: 500 });
        tx.put("a/buffered", "", { keepTtl });
        tx.put("a/new", "", { keepTtl });
      });
      expect(await clerk.get("a/k")).toBe("5");
      await clock.sleep(1200);
      expect(keysOf((await clerk.list("a/")).entries)).toEqual(["a/new"]);
      await fails(clerk.put("a/k", "", { keepTtl, ttlMs: 5 }), "INVALID_ARGUMENT");
    }),
  );

  test(
    "a list with TTLs shows no key of an earlier revision as permanent",
    story(async (clerk) => {
      const lease = await clerk.lease({ folder: "a", ttlMs: 5000 });
      await clerk.put("a/1", "", { lease });
      await clerk.put("a/2", "");
      for (const key of ["a/3", "a/4"]) await clerk.put(key, "", { ttlMs: 5000 });
      const { revision } = await clerk.list("a/");
      await clerk.delete("a/3");
      await clerk.touch("a/4", 9000);
      const { entries } = await clerk.list("a/", { withTtl: true, keysOnly: true, at: revision });
      expect(entries.map(({ remainingMs }) => remainingMs)).toEqual([about(5000), undefined, 0, about(9000)]);
      expect(entries[0]).toMatchObject({ ttlMs: 5000, lease: { id: lease.id } });
      await lease.release();
    }),
  );

  test(
    "a reverse list pages, continues after a key, and reads an earlier revision",
    story(async (clerk) => {
      const keys = Array.from({ length: 25 }, (_key, i) => `a/${40 - i}`);
      for (const key of ["z/1", "c/1", "b/1", ...keys]) await clerk.put(key, "v".repeat(900));
      const reverse = true;
      const first = await clerk.list("a/", { reverse, limit: 3 });
      expect([keysOf(first.entries), first.more]).toEqual([keys.slice(0, 3), true]);
      expect(keysOf(await scanned(clerk.scan("", { reverse })))).toEqual(["z/1", "c/1", "b/1", ...keys]);
      await clerk.delete("a/30");
      await clerk.put("a/305", "");
      const rest = await clerk.list("a/", { reverse, after: "a/38", before: "a/17", at: first.revision });
      expect(keysOf(rest.entries)).toEqual(keys.slice(3, -2));
    }),
  );
});

test("after random writes, a reverse list has the rows of the forward list", () => {
  const random = new SeededRandom(SEED);
  const store = new KvStore();
  store.hooks.onWork = () => {};
  const context = { rules: 3, limits: { ...NO_LIMITS, historyBytes: 1e7 } };
  store.apply([OpKind.put, "", ""], context);
  const keysAt = (at: number, flags: number): string[] => {
    const keys: string[] = [];
    for (let from = "", to = "", more = true; more;) {
      const [, rows, hasMore] = store.query([QueryKind.list, "", from, to, 0, true, at, flags]);
      keys.push(...rows.map(([key]) => key));
      if (flags === 0) {
        from = `${keys.at(-1)}\0`;
      } else {
        to = keys.at(-1)!;
      }
      more = hasMore;
    }
    return keys;
  };
  for (let round = 0; round < 15; round++) {
    for (let i = 0; i < 8; i++) for (const op of randomWrites(random)) store.apply(op, context);
    const at = random.int(store.history.oldest - 1, store.revision);
    expect(keysAt(at, ListFlag.reverse).join()).toBe(keysAt(at, 0).reverse().join());
  }
});

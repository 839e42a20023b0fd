import { describe, expect, test } from "vitest";

import { makeClerk, type Clerk, type Entry, type ListOptions, type Transaction } from "../../../kvraft/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { clerkStory, type ClerkWorld } from "../../harness/sim/clerk-story.js";

const another = ({ cluster, runtime }: ClerkWorld): Clerk => makeClerk(cluster.clientEnds(), { runtime });
const story =
  (tell: (world: ClerkWorld) => Promise<void>, options: Parameters<typeof clerkStory>[1] = {}) =>
  (): Promise<void> =>
    clerkStory(1, options, tell);
const keysOf = (entries: readonly Entry[]): string[] => entries.map(({ key }) => key);
const fails = (call: Promise<unknown>, code: string): Promise<void> => expect(call).rejects.toMatchObject({ code });

/** With this reply limit, a page holds about ten of the keys that `fill` puts. */
const SMALL_PAGES = { config: { maxEntryBytes: 20_000 }, limits: { ...NO_LIMITS, historyBytes: 2000 } };
const KEYS = Array.from({ length: 40 }, (_, i) => `k/${10 + i}`);
const VALUE = "v".repeat(900);
async function fill(clerk: Clerk): Promise<void> {
  for (const key of KEYS) await clerk.put(key, VALUE);
}

test(
  "no argument of a step is dropped, and a refusal says what to write",
  story(async ({ clerk }) => {
    await clerk.put("r/1", "v");
    const loose = clerk as unknown as Record<string, (...args: unknown[]) => unknown>;
    const work = (): void => {};
    await expect(clerk.deleteRange("r", { to: "r/0" } as never)).rejects.toThrow("before (exclusive)");
    await expect(clerk.lock("l", work as never)).rejects.toThrow("withLock");
    await fails(clerk.withLock("l", work as never, {} as never), "INVALID_ARGUMENT");
    for (const step of [
      ["delete", "a", "b"],
      ["put", "a", "v", { ttl: 1 }],
      ["deleteRange", "r", { to: "r/0" }],
    ]) {
      await fails(clerk.compare([], [step as never]), "INVALID_ARGUMENT");
    }
    for (const [name, ...args] of [
      ["put", "a", "v", 5],
      ["delete", "a", "b"],
      ["get", "a", {}],
      ["list", "", { at: 1 }],
    ]) {
      await fails(
        clerk.transaction((tx) => (tx as unknown as typeof loose)[name as string]!(...args)),
        "INVALID_ARGUMENT",
      );
    }
    expect(await clerk.list("")).toMatchObject({ revision: 1 });
    expect(await Promise.all(["r/1", "none"].map(clerk.get.bind(clerk) as never))).toEqual(["v", ""]);
    expect((await clerk.compare([], [["deleteRange", "r", { before: "r/0" }]])).results).toEqual([0]);
    await loose["close"]!("SIGTERM", 15);
  }),
);

test(
  "JSON values",
  story(async ({ clerk, runtime }) => {
    await clerk.putJSON("user", { name: "Ada" }, { ttlMs: 500 });
    expect(await clerk.getJSON("user")).toEqual({ name: "Ada" });
    await runtime.clock.sleep(2000);
    expect(await clerk.getJSON("user")).toBeNull();
    for (const value of ["", "{", new Uint8Array([49])]) {
      await clerk.put("other", value);
      await fails(clerk.getJSON("other"), "NOT_JSON");
    }
    for (const value of [undefined, 1n, () => {}]) await fails(clerk.putJSON("other", value), "INVALID_ARGUMENT");
    for (const value of [Promise.resolve(1), new Map([[1, 2]]), { tags: [new Set(["a"])] }]) {
      await fails(clerk.putJSON("other", value), "INVALID_ARGUMENT");
    }
    const convertible = Object.assign(new Set([1]), { toJSON: () => [1] });
    await clerk.putJSON("other", [{}, "{}", convertible]);
    expect(await clerk.getJSON("other")).toEqual([{}, "{}", [1]]);
  }),
);

describe("increment", () => {
  test(
    "returns each number once on a hot key, although messages are lost",
    { tags: "slow" },
    story(async (world) => {
      world.cluster.network.reliable(false);
      const clerks = [world.clerk, another(world), another(world)];
      const sums = await Promise.all(Array.from({ length: 30 }, (_, i) => clerks[i % 3]!.increment("n")));
      expect(sums.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 30 }, (_, i) => i + 1));
      expect([await world.clerk.increment("n", -31), await world.clerk.get("n")]).toEqual([-1, "-1"]);
    }),
  );

  test(
    "refuses what is no safe integer",
    story(async ({ clerk }) => {
      for (const value of ["", "1.5", "0x1", " 1", new Uint8Array(1)]) {
        await clerk.put("n", value);
        await fails(clerk.increment("n"), "NOT_INTEGER");
      }
      await clerk.put("n", String(Number.MAX_SAFE_INTEGER));
      await fails(clerk.increment("n"), "OVERFLOW");
      await fails(clerk.increment("n", 0.5), "INVALID_ARGUMENT");
    }),
  );
});

describe("the lifetime of a key", () => {
  test(
    "every put takes ttlMs and lease, increment keeps them, and entry shows them",
    story(async ({ clerk, runtime }) => {
      const lease = await clerk.lease();
      for (const [prefix, options] of [
        ["ttl/", { ttlMs: 1000 }],
        ["lease/", { lease }],
      ] as const) {
        await clerk.putIf(`${prefix}a`, "1", 0, options);
        expect(await clerk.putIf(`${prefix}a`, "5", 0, options)).toMatchObject({ ok: false });
        await clerk.transaction((tx) => tx.put(`${prefix}b`, "v", options));
        await clerk.compare([], [["put", `${prefix}c`, "v", options]]);
        expect(await clerk.increment(`${prefix}a`)).toBe(2);
      }
      expect(await clerk.entry("lease/a")).toMatchObject({ lease: { id: lease.id }, ttlMs: 10_000 });
      const expiring = await clerk.entry("ttl/a");
      expect([expiring?.ttlMs, expiring?.lease]).toEqual([1000, undefined]);
      await runtime.clock.sleep(3000);
      expect(keysOf((await clerk.list("")).entries)).toEqual(["lease/a", "lease/b", "lease/c"]);
      await lease.release();
      await fails(clerk.putIf("late", "v", 0, { lease }), "LEASE_ENDED");
      expect((await clerk.list("")).entries).toEqual([]);
    }),
  );
});

describe("tx.list", () => {
  test(
    "sees the transaction's own writes",
    story(async ({ clerk }) => {
      await fill(clerk);
      await clerk.transaction(async (tx) => {
        for (const key of ["k/10", "k/11"]) tx.delete(key);
        for (const key of ["k/125", "k/99", "other"]) tx.put(key, "own");
        const { entries, more } = await tx.list("k/", { limit: 3 });
        expect([keysOf(entries), entries[1]?.value, more]).toEqual([["k/12", "k/125", "k/13"], "own", true]);
        expect((await tx.list("k/")).entries).toHaveLength(40);
      });
    }, SMALL_PAGES),
  );

  test(
    "conflicts with every change in the range that it read, and with no other",
    story(async (world) => {
      const other = another(world);
      const attempts = async (change: () => Promise<unknown>, limit = 0): Promise<number> => {
        let count = 0;
        await world.clerk.transaction(async (tx: Transaction) => {
          await tx.list("k/", { limit });
          if (++count === 1) await change();
          tx.put("result", "v");
        });
        return count;
      };
      expect(await attempts(() => other.put("k/1", "into the empty store"))).toBe(2);
      expect(await attempts(() => other.put("k/2", "insert"))).toBe(2);
      expect(await attempts(() => other.put("k/2", "update"))).toBe(2);
      expect(
        await attempts(() =>
          other.compare(
            [],
            [
              ["delete", "k/2"],
              ["put", "k/3", "swap"],
            ],
          ),
        ),
      ).toBe(2);
      expect(await attempts(() => other.put("l", "outside"))).toBe(1);
      await other.put("k/4", "v");
      expect(await attempts(() => other.put("k/9", "beyond the limit"), 1)).toBe(1);
      expect(await attempts(() => other.delete("k/3"))).toBe(2);
    }),
  );
});

describe("ranges of many pages", () => {
  test(
    "list returns all keys, or exactly its limit",
    story(async ({ clerk }) => {
      await fill(clerk);
      const all = await clerk.list("k/");
      const some = await clerk.list("k/", { limit: 25 });
      expect([keysOf(all.entries), all.more]).toEqual([KEYS, false]);
      expect([keysOf(some.entries), some.more]).toEqual([KEYS.slice(0, 25), true]);
    }, SMALL_PAGES),
  );

  test(
    "a scan outlasts the compaction that its own writes cause",
    story(async ({ clerk }) => {
      await fill(clerk);
      const seen: Entry[] = [];
      for await (const entry of clerk.scan("k/")) {
        seen.push(entry);
        await clerk.put(entry.key, "migrated");
        await clerk.put(`k/9${entry.key}`, "new");
      }
      expect(seen.map(({ key, value }) => [key, value])).toEqual(KEYS.map((key) => [key, VALUE]));
    }, SMALL_PAGES),
  );

  test(
    "a compacted scan reads a linear number of pages, and skips no key that is renamed later",
    { tags: "slow" },
    story(
      async (world) => {
        const writer = another(world);
        const keys = Array.from({ length: 600 }, (_, i) => `k/${100 + i}`.padEnd(100, "."));
        for (const key of keys) await writer.put(key, VALUE);
        const scan = async (onRow: (index: number) => Promise<unknown>): Promise<number> => {
          let pages = 0;
          world.tap.onReply = async (reply) => {
            pages++;
            return reply;
          };
          let index = 0;
          for await (const { key } of world.clerk.scan("k/")) {
            expect(key).toBe(keys[index]);
            await onRow(index++);
          }
          expect(index).toBe(keys.length);
          return pages;
        };
        const rewrite = (index: number) => writer.put(keys[index]!, VALUE);
        const undisturbed = await scan(async () => {});
        expect(await scan(rewrite)).toBeLessThan(1.5 * undisturbed);
        for (const renamed of [45, 300]) {
          const rename = () => writer.delete(keys[renamed]!).then(() => writer.put((keys[renamed] += "!"), VALUE));
          await fails(
            scan((index) => (index === 25 ? rename() : rewrite(index))),
            "COMPACTED",
          );
        }
      },
      { ...SMALL_PAGES, size: 1 },
    ),
  );

  describe.each<[string, ListOptions]>([
    ["no option", {}],
    ["a limit", { limit: 30 }],
    ["a limit beyond the range", { limit: 500 }],
    ["a limit that ends with the range", { limit: 160 }],
    ["reverse", { reverse: true }],
    ["bounds", { after: "k/101", before: "k/255" }],
    ["keysOnly", { keysOnly: true }],
    ["withTtl", { withTtl: true }],
    ["an earlier revision", { at: 1 }],
    ["an earlier revision and a limit", { at: 1, limit: 30 }],
    [
      "every option",
      { at: 1, limit: 150, reverse: true, after: "k/255", before: "k/101", keysOnly: true, withTtl: true },
    ],
  ])("with %s", (_, options) => {
    // The keys are so long that a page has about twenty, also without their values.
    const keys = Array.from({ length: 160 }, (_, i) => `k/${100 + i}`.padEnd(400, "."));
    const { after, before, limit = Infinity, reverse = false } = options;
    const [low = "", high = "z"] = reverse ? [before, after] : [after, before];
    const range = (reverse ? keys.toReversed() : keys).filter((key) => key > low && key < high);
    const wanted = range.slice(0, limit);
    const late = wanted.at(-2)!;
    const changes: [name: string, change: (clerk: Clerk) => Promise<unknown>, isFatal: boolean][] = [
      ["nothing", async () => {}, false],
      ["a delete behind it", (clerk) => clerk.delete(wanted[0]!), false],
      ["a new key ahead", (clerk) => clerk.put(`${late}!`, ""), false],
      ["a put beyond the limit", (clerk) => clerk.put(range[limit] ?? "other", ""), false],
      ["a put ahead", (clerk) => clerk.put(late, ""), true],
      ["a delete ahead", (clerk) => clerk.delete(late), true],
      ["a rename ahead", (clerk) => clerk.delete(wanted[27]!).then(() => clerk.put(`${wanted[27]}!`, "v")), true],
      ["a delete of the last key", (clerk) => clerk.delete(wanted.at(-1)!), true],
      ["a key ahead that is created again", (clerk) => clerk.delete(late).then(() => clerk.put(late, "v")), true],
    ];
    const prepare = async (clerk: Clerk): Promise<number> => {
      await clerk.deleteRange("k/");
      for (let i = 0; i < keys.length; i += 40) {
        await Promise.all(keys.slice(i, i + 40).map((key) => clerk.put(key, "v")));
      }
      const { revision } = await clerk.list("other");
      await clerk.put("other", "");
      return revision;
    };
    const compact = async (clerk: Clerk): Promise<void> => {
      for (let i = 0; i < 3; i++) await clerk.put("blob", "x".repeat(2000));
    };

    test(
      "a scan outlasts a compaction, unless a key that was still to come has changed",
      { tags: "slow" },
      story(
        async ({ clerk }) => {
          for (const [name, change, isFatal] of changes) {
            const at = await prepare(clerk);
            const seen: Entry[] = [];
            const scan = async (): Promise<void> => {
              for await (const entry of clerk.scan("k/", options.at ? { ...options, at } : options)) {
                if (seen.push(entry) === 1) await change(clerk).then(() => compact(clerk));
              }
            };
            const outcome = await scan().then(
              () => keysOf(seen),
              ({ code }) => code,
            );
            expect(outcome, name).toEqual(isFatal ? "COMPACTED" : wanted);
            expect(keysOf(seen), name).toEqual(wanted.slice(0, seen.length));
            expect(
              seen.filter(({ modified, value }) => modified > at || value !== (options.keysOnly ? "" : "v")),
              name,
            ).toEqual([]);
          }
        },
        { ...SMALL_PAGES, size: 1 },
      ),
    );

    test(
      "a list outlasts a compaction after each page",
      { tags: "slow" },
      story(
        async (world) => {
          const writer = another(world);
          await prepare(writer);
          world.tap.onReply = (reply) => compact(writer).then(() => reply);
          const { at: _at, ...latest } = options;
          const { entries, more } = await world.clerk.list("k/", latest);
          expect([keysOf(entries), more]).toEqual([wanted, range.length > limit]);
        },
        { ...SMALL_PAGES, size: 1 },
      ),
    );
  });
});

describe("locks and loops", () => {
  test(
    "withLock releases the lock whatever its function does",
    story(async ({ clerk }) => {
      const first = await clerk.withLock("l", async ({ token }) => {
        expect(await clerk.tryLock("l")).toBeNull();
        return token;
      });
      await expect(clerk.withLock("l", () => Promise.reject(new Error("failed")))).rejects.toThrow("failed");
      const stop = new AbortController();
      await clerk.withLock("l", { signal: stop.signal, timeoutMs: 500 }, ({ token, signal }) => {
        stop.abort();
        expect([token > first, signal.aborted]).toEqual([true, true]);
      });
      expect((await clerk.list("locks/")).entries).toEqual([]);
    }),
  );

  test(
    "a lock counts the time that the system was suspended",
    story(async ({ cluster, runtime }) => {
      let suspendedMs = 0;
      const clerk = makeClerk(cluster.clientEnds(), { runtime: { ...runtime, suspendedMs: () => suspendedMs } });
      const lock = await clerk.lock("l");
      suspendedMs = 5000;
      await runtime.clock.sleep(20_000);
      expect(lock.signal.aborted).toBe(false);
      suspendedMs += 9000;
      await runtime.clock.sleep(100);
      expect(lock.signal.reason).toMatchObject({ code: "LOCK_LOST" });
    }),
  );

  test("closing ends running loops quietly", () =>
    clerkStory(1, {}, async ({ clerk, runtime }) => {
      const drain = async <T>(items: AsyncIterable<T>): Promise<T[]> => {
        const all: T[] = [];
        for await (const item of items) all.push(item);
        return all;
      };
      const loops = Promise.all([drain(clerk.watch("k")), drain(clerk.observe("e"))]);
      await clerk.put("k", "v");
      await runtime.clock.sleep(1000);
      await clerk.close();
      expect(await loops).toMatchObject([[{ changes: [{ type: "put", key: "k" }] }], [null]]);
      await fails(drain(clerk.watch("k")), "CLOSED");
      await fails(drain(clerk.observe("e")), "CLOSED");
    }));
});

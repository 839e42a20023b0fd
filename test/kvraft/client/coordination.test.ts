// @module-tag quick

import { describe, expect, test } from "vitest";

import type { Changes, Transaction, TxnResult } from "../../../kvraft/index.js";
import { byDepth } from "../../harness/runner/depth.js";
import { story } from "../../harness/sim/store-story.js";

describe("list", () => {
  test(
    "returns keys in order, in pages that all see one revision",
    story(async ({ clerk: make }) => {
      const clerk = make();
      for (const key of ["b/2", "a", "b/1", "c", "b/3", "b"]) await clerk.put(key, `of ${key}`);
      const first = await clerk.list("b/", { limit: 2 });
      expect(first).toMatchObject({ more: true, revision: 6 });
      expect(first.entries.map(({ key, value }) => [key, value])).toEqual([
        ["b/1", "of b/1"],
        ["b/2", "of b/2"],
      ]);
      await expect(clerk.list("b/", { at: 100 })).rejects.toThrow("the store is at revision 6");
      await clerk.delete("b/3");
      await clerk.put("b/0", "later");
      await clerk.put("b/4", "later");
      const second = await clerk.list("b/", { after: "b/2", at: first.revision, keysOnly: true });
      expect(second).toMatchObject({ more: false, revision: 6, entries: [{ key: "b/3", value: "" }] });
      expect((await clerk.list("b", { before: "b/1" })).entries.map(({ key }) => key)).toEqual(["b", "b/0"]);
      expect(await clerk.deleteRange("b/")).toBe(4);
      expect((await clerk.list("")).entries.map(({ key }) => key)).toEqual(["a", "b", "c"]);
    }),
  );

  test(
    "a compacted revision is an error that names the oldest available one",
    { tags: "slow" },
    story(async ({ clerk: make }) => {
      const clerk = make();
      for (let i = 0; i < 50; i++) await clerk.put("k", "v".repeat(100));
      await expect(clerk.list("", { at: 3 })).rejects.toMatchObject({ code: "COMPACTED", maybeApplied: false });
    }, 3000),
  );
});

describe("transaction", () => {
  test(
    "concurrent transfers preserve the total balance",
    { tags: "slow" },
    story(async ({ clerk: make }) => {
      const owner = make();
      const accounts = ["a", "b", "c"];
      for (const account of accounts) await owner.put(account, "100");
      const balances = { a: 100, b: 100, c: 100 };
      let transfers = 0;
      await Promise.all(
        Array.from({ length: 5 }, async (_, i) => {
          const clerk = make();
          for (let round = 0; round < 5; round++) {
            const from = accounts[(i + round) % 3]!;
            const to = accounts[(i + 2 * round + 1) % 3]!;
            const isMade = await clerk.transaction(async (tx) => {
              const mine = Number(await tx.get(from));
              const theirs = Number(await tx.get(to));
              if (from === to || mine < 10) return false;
              tx.put(from, String(mine - 10));
              tx.put(to, String(theirs + 10));
              return true;
            });
            if (!isMade) continue;
            transfers++;
            balances[from] -= 10;
            balances[to] += 10;
          }
        }),
      );
      const { entries } = await owner.list("");
      expect(entries.reduce((sum, { value }) => sum + Number(value), 0)).toBe(300);
      expect(Object.fromEntries(entries.map(({ key, value }) => [key, Number(value)]))).toEqual(balances);
      expect(transfers).toBe(20);
    }),
  );

  test(
    "an error of the body ends it, and a timeout ends the wait",
    { tags: "slow" },
    story(async ({ clerk: make }) => {
      const clerk = make();
      const gone = clerk.transaction((tx) => {
        tx.put("x", "1");
        throw new Error("changed my mind");
      });
      await expect(gone).rejects.toThrow("changed my mind");
      expect(await clerk.get("x")).toBe("");
      const other = make();
      const hopeless = clerk.transaction(
        async (tx) => {
          await tx.get("x");
          await other.append("x", ".");
          tx.put("y", "1");
        },
        { timeoutMs: 500 },
      );
      await expect(hopeless).rejects.toMatchObject({ code: "TIMEOUT" });
    }),
  );
});

describe("transaction: the body", () => {
  test(
    "runs again after a failed read, even if it has caught the error",
    story(async ({ clerk: make }) => {
      const clerk = make();
      await clerk.put("limit", "5");
      let runs = 0;
      await clerk.transaction(async (tx) => {
        await tx.get("other");
        // The store compacts the revision of the first attempt.
        if (++runs === 1) for (let i = 0; i < 10; i++) await clerk.put("noise", String(i));
        tx.put("copy", await tx.get("limit").catch(() => "unknown"));
      });
      expect([await clerk.get("copy"), runs]).toEqual(["5", 2]);
    }, 1000),
  );

  test(
    "sees what it has written, and can do nothing after its end",
    story(async ({ clerk: make }) => {
      const clerk = make();
      await clerk.put("old", "1");
      const bytes = Uint8Array.of(1, 2);
      let leaked: Transaction | undefined;
      await clerk.transaction(async (tx) => {
        leaked = tx;
        tx.put("new", bytes);
        tx.put("old", "2");
        expect(await tx.entry("new")).toEqual({ key: "new", value: bytes, version: 0, created: 0, modified: 0 });
        expect(await tx.entry("old")).toMatchObject({ value: "2", version: 1 });
        tx.delete("old");
        expect([await tx.entry("old"), await tx.get("old")]).toEqual([null, ""]);
      });
      expect((await clerk.list("")).entries).toMatchObject([{ key: "new", value: bytes, version: 1 }]);
      expect(() => leaked?.put("later", "")).toThrow(/this transaction has ended; its function must await/);
    }),
  );

  test(
    "may wait forever: a timeout or abort still ends the transaction, and many calls share one listener",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      const begun = runtime.clock.now();
      const endless = clerk.transaction(() => new Promise(() => {}), { timeoutMs: 300 });
      await expect(endless).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(runtime.clock.now() - begun).toBe(300);
      const { signal } = new AbortController();
      let listeners = 0;
      let most = 0;
      const { addEventListener, removeEventListener } = signal;
      signal.addEventListener = (...args: [never, never]) => {
        most = Math.max(most, ++listeners);
        addEventListener.apply(signal, args);
      };
      signal.removeEventListener = (...args: [never, never]) => {
        listeners--;
        removeEventListener.apply(signal, args);
      };
      await Promise.all(Array.from({ length: 50 }, (_, i) => clerk.get(`k${i}`, { signal })));
      expect([listeners, most]).toEqual([0, 1]);
    }),
  );

  test(
    "of compare reads at most 1 MiB, because every server caches the result",
    { tags: "slow" },
    story(async ({ clerk: make }) => {
      const clerk = make();
      await clerk.put("large", "x".repeat(400_000));
      const read = (count: number): Promise<TxnResult> =>
        clerk.compare([], [["put", "k", "v"], ...Array.from({ length: count }, () => ["get", "large"] as const)]);
      expect((await read(2)).results).toHaveLength(3);
      await clerk.delete("k");
      await expect(read(3)).rejects.toMatchObject({
        code: "READ_TOO_LARGE",
        maybeApplied: false,
        message: expect.stringMatching(/would read 1200000 bytes or more \(limit: 1048576\)/) as string,
      });
      expect(await clerk.read("k")).toBeNull();
    }),
  );

  test(
    "sees one revision, even if its reads overlap",
    { tags: "slow" },
    story(async ({ runtime, clerk: make }) => {
      const writer = make();
      const reader = make();
      const over = new AbortController();
      const writing = (async () => {
        for (let i = 0; !over.signal.aborted; i++) {
          await writer.transaction((tx) => {
            tx.put("x", String(i));
            tx.put("y", String(i));
          });
        }
      })();
      for (let i = 0; i < byDepth(12, 60); i++) {
        const [x, y] = await reader.transaction((tx) =>
          Promise.all([tx.get("x"), runtime.clock.sleep(i % 12).then(() => tx.get("y"))]),
        );
        expect(x).toBe(y);
      }
      over.abort();
      await writing;
    }),
  );
});

describe("watch", () => {
  test(
    "can be left while it waits, and read once",
    story(async ({ runtime, clerk: make }) => {
      const watch = make().watch("x");
      const items = watch[Symbol.asyncIterator]();
      const next = items.next();
      await runtime.clock.sleep(100);
      expect(await items.return?.()).toMatchObject({ done: true });
      expect(await next).toMatchObject({ done: true });
      expect(() => watch[Symbol.asyncIterator]()).toThrow(/can be read once; call watch\(\) again/);
    }),
  );

  test(
    "delivers every change once and in order, grouped by revision, through a failover",
    { tags: "slow" },
    story(async ({ runtime, cluster, clerk: make }) => {
      const writer = make();
      const reader = make();
      const seen: Changes[] = [];
      const over = new AbortController();
      const watching = (async () => {
        for await (const change of reader.watch("x/", { from: 1, signal: over.signal })) seen.push(change);
      })().catch((error: { code: string }) => error.code);
      await writer.put("x/before", "?");
      for (let i = 0; i < 10; i++) {
        await writer.transaction((tx) => {
          tx.put("x/a", String(i));
          tx.put("x/b", String(i));
          tx.put("y", String(i));
        });
        if (i === 4) cluster.isolate(await cluster.leader());
      }
      await writer.delete("x/a");
      while (seen.at(-1)?.changes[0]?.type !== "delete") await runtime.clock.sleep(10);
      over.abort();
      expect(await watching).toBe("ABORTED");
      const last = seen.slice(-11);
      expect(
        last.slice(0, 10).map(({ changes }) => changes.map((each) => each.type === "put" && each.entry.value)),
      ).toEqual(Array.from({ length: 10 }, (_, i) => [String(i), String(i)]));
      expect(seen.every(({ revision }, i) => i === 0 || revision > seen[i - 1]!.revision)).toBe(true);
    }),
  );

  test(
    "resumes from its position unless that has been compacted",
    { tags: "slow" },
    story(async ({ clerk: make }) => {
      const clerk = make();
      for (let i = 1; i <= 60; i++) await clerk.put("k", `${i}`);
      const values: unknown[] = [];
      for await (const { changes } of clerk.watch("", { from: 57 })) {
        for (const change of changes) values.push(change.type === "put" && change.entry.value);
        if (values.length === 4) break;
      }
      expect(values).toEqual(["57", "58", "59", "60"]);
      const forgotten = clerk.watch("", { from: 1 })[Symbol.asyncIterator]().next();
      await expect(forgotten).rejects.toMatchObject({ code: "COMPACTED", oldest: expect.any(Number) as number });
    }, 2000),
  );
});

test(
  "a key with a TTL expires, but never early, and not if it is put again",
  { tags: "slow" },
  story(async ({ runtime, clerk: make }) => {
    const clerk = make();
    await clerk.put("a", "1", { ttlMs: 1000 });
    await clerk.put("b", "1", { ttlMs: 1000 });
    await clerk.put("b", "2");
    await runtime.clock.sleep(900);
    expect([await clerk.get("a"), await clerk.get("b")]).toEqual(["1", "2"]);
    await runtime.clock.sleep(3000);
    expect([await clerk.get("a"), await clerk.get("b")]).toEqual(["", "2"]);
  }),
);

describe("lock", () => {
  test(
    "first come, first served",
    { tags: "slow" },
    story(async ({ runtime, clerk: make }) => {
      const first = await make().lock("job");
      const order: number[] = [];
      const others = Array.from({ length: 4 }, async (_, i) => {
        await runtime.clock.sleep(2000 * i);
        await using lock = await make().lock("job");
        order.push(i);
        expect(lock.token).toBeGreaterThan(first.token);
      });
      await runtime.clock.sleep(9000);
      await first.release();
      await Promise.all(others);
      expect(order).toEqual([0, 1, 2, 3]);
    }),
  );

  test(
    "passes on when a dead holder's lease expires; a partitioned holder is notified before that",
    { tags: "slow" },
    story(async ({ runtime, clerk: make, mortal }) => {
      const { clerk, die } = mortal();
      const first = await clerk.lock("job", { ttlMs: 2000 });
      expect(await make().tryLock("job")).toBeNull();
      let lostAt = Infinity;
      first.signal.addEventListener("abort", () => (lostAt = runtime.clock.now()));
      const next = make().lock("job", { ttlMs: 2000 });
      // The holder keeps running and renews its lease.
      await runtime.clock.sleep(10_000);
      expect(lostAt).toBe(Infinity);
      die();
      const second = await next;
      expect(lostAt).toBeLessThan(runtime.clock.now());
      expect(first.signal.reason).toMatchObject({ code: "LOCK_LOST" });
      expect(second.token).toBeGreaterThan(first.token);
      await second.release();
      expect(await make().tryLock("job")).not.toBeNull();
    }),
  );

  test(
    "a semaphore has several permits, and a waiter that gives up leaves the queue",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      const one = await clerk.semaphore("s", 2);
      const two = await clerk.semaphore("s", 2);
      await expect(clerk.semaphore("s", 2, { timeoutMs: 1000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      const third = clerk.semaphore("s", 2);
      await runtime.clock.sleep(1000);
      await one.release();
      await (await third).release();
      await two.release();
      await runtime.clock.sleep(100);
      expect((await clerk.list("locks/")).entries).toEqual([]);
    }),
  );

  test(
    "has one holder at a time and increasing tokens, across failovers",
    { tags: "slow" },
    story(async ({ runtime, cluster, clerk: make }) => {
      const tokens: number[] = [];
      let inside = 0;
      const workers = Array.from({ length: 5 }, async (_, i) => {
        await runtime.clock.sleep(1000 * i);
        for (let round = 0; round < 3; round++) {
          const lock = await make().lock("job");
          tokens.push(lock.token);
          expect(++inside).toBe(1);
          await runtime.clock.sleep(500);
          expect(lock.signal.aborted).toBe(false);
          inside--;
          await lock.release();
        }
      });
      await runtime.clock.sleep(2000);
      cluster.isolate(await cluster.leader());
      await Promise.all(workers);
      expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
      expect(new Set(tokens).size).toBe(15);
    }),
  );
});

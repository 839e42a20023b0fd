// @module-tag slow
// A transaction fails if its own function causes its conflicts, and keeps trying if other code does.

import { AsyncLocalStorage } from "node:async_hooks";

import { expect, test, vi } from "vitest";

import { Clerks, makeClerk, type Clerk } from "../../../../kvraft/internal.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";

const SELF_CONFLICT = { code: "INVALID_ARGUMENT", message: expect.stringContaining("write through tx instead") };

const story = (tell) => () =>
  clerkStory(1, { size: 1 }, async ({ cluster, runtime }) => {
    const warnings: string[] = [];
    const options = { runtime: { ...runtime, warn: (message: string) => void warnings.push(message) } };
    const pool = new Clerks(cluster.clientEnds(), options);
    const kv = pool.make();
    await kv.put("n/count", "0");
    await tell({ kv, pool, warnings, clock: runtime.clock, stranger: makeClerk(cluster.clientEnds(), options) });
  });

const WRITES: Record<string, (kv: Clerk) => Promise<unknown>> = {
  put: (kv) => kv.put("n/count", "1"),
  "put with a TTL": (kv) => kv.put("n/count", "1", { ttlMs: 60_000 }),
  append: (kv) => kv.append("n/count", "1"),
  increment: (kv) => kv.increment("n/count"),
  putIf: async (kv) => kv.putIf("n/count", "1", (await kv.read("n/count"))!.version),
  compare: (kv) => kv.compare([], [["put", "n/count", "1"]]),
  deleteRange: (kv) => kv.deleteRange("n/").then(() => kv.put("n/count", "1")),
  transaction: (kv) => kv.transaction((tx) => tx.put("n/count", "1")),
  "transaction that reads": (kv) => kv.transaction(async (tx) => tx.put("n/count", `${await tx.get("n/count")}1`)),
};
const READS = { get: (tx) => tx.get("n/count"), list: (tx) => tx.list("n/") };

test.each(Object.keys(WRITES).flatMap((write) => Object.keys(READS).map((read) => [read, write])))(
  "a %s through tx and a %s through the Clerk fail after a few attempts",
  (read, write) =>
    story(async ({ kv, warnings }) => {
      let attempts = 0;
      const bill = kv.transaction(async (tx) => {
        attempts++;
        await READS[read](tx);
        await WRITES[write](kv);
        tx.put("invoice", "new");
      });
      await expect(bill).rejects.toMatchObject(SELF_CONFLICT);
      expect(attempts).toBe(write.startsWith("transaction") ? 8 : 5);
      expect([await kv.get("invoice"), warnings]).toEqual(["", []]);
    })(),
);

test.each<[string, (tx, kv: Clerk, attempt: number) => Promise<unknown>]>([
  ["another key each time", (tx, kv, i) => tx.get(`k${i}`).then(() => kv.put(`k${i}`, ""))],
  [
    "a range that it deletes",
    (tx, kv, i) => tx.get(`k/${i}`).then(() => kv.deleteRange("k/", { from: `k/${i}`, before: `k/${i}!` })),
  ],
  [
    "a key that it reads afterwards, at an earlier revision",
    async (tx, kv) => [await tx.get("other"), await kv.increment("n/count"), await tx.get("n/count")],
  ],
])("so does a function that writes %s", (_, conflict) =>
  story(async ({ kv }) => {
    for (let i = 0; i < 10; i++) await kv.put(`k/${i}`, "");
    let attempts = 0;
    const bill = kv.transaction(async (tx) => {
      await conflict(tx, kv, attempts++);
      tx.put("invoice", "new");
    });
    await expect(bill).rejects.toMatchObject(SELF_CONFLICT);
    expect(attempts).toBe(5);
  })(),
);

test(
  "another Clerk of the same client counts too, and so do many such transactions at once",
  story(async ({ kv, pool }) => {
    const other = pool.make();
    const bill = (key: string) =>
      kv.transaction(async (tx) => {
        await tx.get(key);
        await other.increment(key);
        tx.put(`${key}/invoice`, "new");
      });
    const errors = await Promise.all(Array.from({ length: 300 }, (_, i) => bill(`k${i}`).catch((error) => error)));
    for (const error of errors) expect(error).toMatchObject(SELF_CONFLICT);
  }),
);

/** Runs a transaction that loses 40 times to `writer`. A loop outside its function makes those writes. */
async function starve(kv: Clerk, writer: Clerk, clock, inFunction = async (_tx) => {}): Promise<number> {
  let attempts = 0;
  const writeSteadily = async () => {
    // oxlint-disable-next-line no-unmodified-loop-condition -- the transaction counts
    while (attempts <= 40) await Promise.all([writer.increment("n/count"), clock.sleep(20)]);
  };
  const writing = writeSteadily();
  await kv.transaction(async (tx) => {
    attempts++;
    await inFunction(tx);
    await tx.get("n/count");
    await clock.sleep(200);
    tx.put("report", "done");
  });
  await writing;
  return attempts;
}

test(
  "a transaction that loses to other code of its Clerk keeps trying, and is traced only a few times",
  story(async ({ kv, clock, warnings }) => {
    using run = vi.spyOn(AsyncLocalStorage.prototype, "run");
    using disable = vi.spyOn(AsyncLocalStorage.prototype, "disable");
    // None of these writes outdates a read.
    const writeHarmlessly = async (tx) => {
      await kv.increment("before");
      await tx.get("before");
      await tx.list("range/", { from: "range/b", before: "range/c" });
      await Promise.all([kv.put("range/a", ""), kv.put("range/c", ""), kv.deleteRange("n/", { before: "n/a" })]);
      await kv.compare([["before", "version", ">", 0]], [["get", "before"]]);
    };
    expect(await starve(kv, kv, clock, writeHarmlessly)).toBeGreaterThan(40);
    expect(warnings).toEqual([expect.stringContaining("has run 20 times")]);
    expect([run.mock.calls.length, disable.mock.calls.length]).toEqual([3, 3]);
  }),
);

test.each<[string, (kv: Clerk) => Promise<unknown>]>([
  ["a putIf that finds the key", (kv) => kv.putIf("n/count", "0", 0)],
  ["a compare that fails", (kv) => kv.compare([["n/count", "version", "=", 0]], [["put", "n/count", "0"]])],
  ["a compare that holds", (kv) => kv.compare([["n/count", "version", ">", 0]], [], [["put", "n/count", "0"]])],
  ["a delete of a missing key", (kv) => kv.delete("n/gone")],
  [
    "such a delete in a compare",
    (kv) =>
      kv.compare(
        [],
        [
          ["put", "log", ""],
          ["delete", "n/gone"],
        ],
      ),
  ],
  ["a touch of a missing key", (kv) => kv.touch("n/gone", 1000)],
  ["a deleteRange without keys", (kv) => kv.deleteRange("n/go")],
  [
    "a deleteRange beside the listed range",
    (kv) => kv.put("n/a", "").then(() => kv.deleteRange("n/", { before: "n/b" })),
  ],
  ["a refused increment", (kv) => kv.increment("n/count", 1, { atMost: 0 }).catch(() => {})],
])("%s is no self-conflict", (_, changeNothing) =>
  story(async ({ kv, clock }) => {
    const inFunction = async (tx) => {
      await tx.list("n/", { from: "n/b" });
      await changeNothing(kv);
    };
    expect(await starve(kv, kv, clock, inFunction)).toBeGreaterThan(40);
  })(),
);

test(
  "no async context is enabled for ordinary contention, or for the writes of another client",
  story(async ({ kv, pool, stranger, clock }) => {
    using run = vi.spyOn(AsyncLocalStorage.prototype, "run");
    const add = async (tx) => tx.put("n/count", String(Number(await tx.get("n/count")) + 1));
    const addOften = async (clerk: Clerk) => {
      for (let i = 0; i < 10; i++) await clerk.transaction(add);
    };
    await Promise.all(Array.from({ length: 16 }, () => addOften(pool.make())));
    expect(await kv.get("n/count")).toBe("160");
    expect(await starve(kv, stranger, clock)).toBeGreaterThan(40);
    expect(run).not.toHaveBeenCalled();
  }),
);

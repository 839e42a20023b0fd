// @module-tag slow
// A transaction commits what its function did before it returned. An unhandled rejection fails these tests.

import { expect, onTestFinished, test, vi } from "vitest";

import { openStore } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { onEveryClerk } from "./clerks.js";

const LATE = { code: "INVALID_ARGUMENT", message: expect.stringContaining("Await all its work") };
const STOCK = ["t/lamps", "t/desks"];

const countOf = async (tx, key) => Number(await tx.get(key));
const takeOne = async (tx, key) => tx.put(key, String((await countOf(tx, key)) - 1));

/** Forgets to await its reads. */
function sell(tx): void {
  for (const key of STOCK) void takeOne(tx, key).then(() => takeOne(tx, `${key}/boxes`));
  tx.put("t/order", "placed");
}

onEveryClerk("a write that follows a late read, or only microtasks, fails the transaction", async ({ kv }) => {
  const putSoon = async (tx) => {
    for (let i = 0; i < 50; i++) await Promise.resolve();
    tx.put("t/line", "1");
  };
  for (const body of [sell, async (tx) => sell(tx), (tx) => void putSoon(tx)]) {
    await expect(kv.transaction(body)).rejects.toMatchObject(LATE);
    await expect(kv.transaction(body, { timeoutMs: 100_000 })).rejects.toMatchObject(LATE);
  }
  expect((await kv.list("t/")).entries).toEqual([]);
});

onEveryClerk("a late read that leads to no write is harmless", async ({ kv }) => {
  await kv.transaction(async (tx) => {
    await Promise.race([tx.get("t/lamps"), tx.get("t/desks").then(() => tx.list("t/"))]);
    tx.put("t/order", "placed");
  });
  expect(await kv.get("t/order")).toBe("placed");
});

/** Each settles while the branch is still reading. */
const ABANDONING = {
  "a caught Promise.all": (branch) =>
    Promise.all([branch, Promise.reject(new Error("sold out"))]).catch(() => "refused"),
  "Promise.race": (branch) => Promise.race([branch, Promise.resolve("refused")]),
};

onEveryClerk("so does the write of an abandoned branch", async ({ kv }) => {
  for (const abandon of Object.values(ABANDONING)) {
    const order = (tx) => {
      tx.put("t/order", "tried");
      return abandon(tx.get("t/desks").then(() => takeOne(tx, "t/lamps")));
    };
    await expect(kv.transaction(order)).rejects.toMatchObject(LATE);
  }
  expect((await kv.list("t/")).entries).toEqual([]);
});

onEveryClerk("a function that writes through the Clerk what it has read fails", async ({ kv }) => {
  const bill = kv.transaction(async (tx) => {
    const number = await countOf(tx, "t/number");
    await kv.increment("t/number");
    tx.put(`t/invoices/${number}`, "new");
  });
  await expect(bill).rejects.toThrow('writes "t/number" through the Clerk');
  expect((await kv.list("t/")).entries).toMatchObject([{ key: "t/number", value: "5" }]);
});

onEveryClerk("a write during the commit or after it throws", async ({ kv }) => {
  let leaked;
  const writeLate = () => expect(() => leaked.put("t/late", "")).toThrow("this transaction has ended");
  const onRevision = vi.fn<() => void>(writeLate);
  await kv.transaction((tx) => takeOne((leaked = tx), "t/lamps"), { onRevision });
  expect(onRevision).toHaveBeenCalledOnce();
  writeLate();
});

onEveryClerk("a conflict in a pending read repeats the attempt", async ({ kv }) => {
  let attempts = 0;
  await kv.transaction(async (tx) => {
    attempts++;
    // No later read can request the revision of the empty store.
    if ((await tx.get("t/first")) === "") await kv.put("t/first", "1");
    void tx.get("t/lamps");
    tx.put("t/order", "placed");
  });
  expect([attempts, await kv.get("t/order")]).toEqual([2, "placed"]);
});

onEveryClerk("the wait for pending reads keeps to the signal", async ({ kv }) => {
  const stop = new AbortController();
  const readForever = async (tx) => {
    for (tx.put("t/order", "placed"); ; stop.abort()) await tx.get("t/lamps");
  };
  const aborted = kv.transaction((tx) => void readForever(tx), { signal: stop.signal });
  await expect(aborted).rejects.toMatchObject({ code: "ABORTED", maybeApplied: false });
  expect(await kv.read("t/order")).toBeNull();
});

test.each(["in memory", "on disk"])("fake timers do not hold up that wait: %s", async (kind) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using kv = await openStore(kind === "on disk" ? { dataDir: scratch() } : {});
  await expect(kv.transaction(sell)).rejects.toMatchObject(LATE);
  await kv.transaction((tx) => takeOne(tx, "t/lamps"));
  expect(await kv.get("t/lamps")).toBe("-1");
});

test("nor do they hide that a function conflicts with itself", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using kv = await openStore();
  const bill = kv.transaction(async (tx) => {
    await tx.get("t/number");
    await kv.increment("t/number");
    tx.put("t/invoice", "new");
  });
  await expect(bill).rejects.toThrow('writes "t/number" through the Clerk');
});

// @module-tag slow
// `incrementOnCommit` has the same results on every Clerk.

import { expect } from "vitest";

import { incrementOnCommit, OutOfBoundsError, type Clerk } from "../../../kvraft/index.js";
import { onEveryClerk } from "./clerks.js";

const valuesOf = async (kv: Clerk) =>
  Object.fromEntries((await kv.list("t/")).entries.map(({ key, value }) => [key, value]));

const sell = (kv: Clerk, id: number) =>
  kv.transaction((tx) => {
    incrementOnCommit(tx, "t/stock", -1, { atLeast: 0 });
    incrementOnCommit(tx, "t/revenue", 500);
    tx.put(`t/orders/${id}`, "lamp");
  });

onEveryClerk("a sale commits whole while the stock lasts, and then not at all", async ({ kv, another }) => {
  const clerks = [kv, (await another?.()) ?? kv];
  await kv.put("t/stock", "5");
  const results = await Promise.allSettled(Array.from({ length: 8 }, (_, id) => sell(clerks[id % 2], id)));
  const refusals = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
  expect(refusals).toHaveLength(3);
  for (const error of refusals) {
    expect(error).toBeInstanceOf(OutOfBoundsError);
    expect(error).toMatchObject({ code: "OUT_OF_BOUNDS", key: "t/stock", value: 0, maybeApplied: false });
    expect(error.message).toContain('"t/stock" is 0, and adding -1 would put it below atLeast (0)');
  }
  const orders = results.flatMap(({ status }, id) => (status === "fulfilled" ? [[`t/orders/${id}`, "lamp"]] : []));
  expect(await valuesOf(kv)).toEqual({ "t/stock": "0", "t/revenue": "2500", ...Object.fromEntries(orders) });
});

onEveryClerk("writes apply in their order, and a watch sees one revision", async ({ kv }) => {
  await Promise.all(["t/a", "t/b", "t/c", "t/d"].map((key) => kv.put(key, "10")));
  let revision;
  await kv.transaction(
    (tx) => {
      tx.put("t/a", "1");
      incrementOnCommit(tx, "t/a", 2);
      incrementOnCommit(tx, "t/a");
      incrementOnCommit(tx, "t/b", 5);
      tx.put("t/b", "text");
      tx.delete("t/c");
      incrementOnCommit(tx, "t/c", -7);
      incrementOnCommit(tx, "t/d", 5);
      tx.delete("t/d");
    },
    { onRevision: (committed) => (revision = committed) },
  );
  expect(await valuesOf(kv)).toEqual({ "t/a": "4", "t/b": "text", "t/c": "-7" });
  for await (const item of kv.watch("t/", { from: revision })) {
    const changes = item.changes.map((change) => (change.type === "put" ? change.entry.value : change.key));
    expect([item.revision, changes.sort()]).toEqual([revision, ["-7", "4", "t/d", "text"]]);
    break;
  }
});

onEveryClerk("each bound counts, even if a later write replaces the sum", async ({ kv }) => {
  let revision;
  const refused = kv.transaction(
    (tx) => {
      incrementOnCommit(tx, "t/other", 1, { atMost: 1 });
      incrementOnCommit(tx, "t/seats", 3, { atMost: 3 });
      incrementOnCommit(tx, "t/seats", 1, { atLeast: 0, atMost: 3 });
      incrementOnCommit(tx, "t/other", 1, { atMost: 1 });
      tx.put("t/seats", "0");
    },
    { onRevision: (committed) => (revision = committed) },
  );
  await expect(refused).rejects.toMatchObject({
    key: "t/seats",
    value: 3,
    message: expect.stringContaining("atMost (3)"),
  });
  expect([await valuesOf(kv), revision]).toEqual([{}, undefined]);
});

onEveryClerk("a value that is no integer, or a sum that is too large, refuses all writes", async ({ kv }) => {
  const stored = { "t/text": "ten", "t/large": String(Number.MAX_SAFE_INTEGER) };
  for (const [key, value] of Object.entries(stored)) await kv.put(key, value);
  for (const [key, code] of [
    ["t/text", "NOT_INTEGER"],
    ["t/large", "OVERFLOW"],
  ]) {
    const refused = kv.transaction((tx) => {
      tx.put("t/order", "lamp");
      incrementOnCommit(tx, key);
    });
    await expect(refused).rejects.toMatchObject({ code, message: expect.stringContaining(key) });
  }
  expect(await valuesOf(kv)).toEqual(stored);
});

onEveryClerk("a read returns the sum so far", async ({ kv }) => {
  await kv.put("t/n", "10");
  await kv.transaction(async (tx) => {
    incrementOnCommit(tx, "t/n", 5);
    const first = tx.get("t/n");
    incrementOnCommit(tx, "t/n", 1);
    incrementOnCommit(tx, "t/new", 2);
    expect([await first, await tx.getJSON("t/n")]).toEqual(["15", 16]);
    expect(await tx.entry("t/n")).toMatchObject({ value: "16", version: 1 });
    expect((await tx.list("t/")).entries.map(({ value }) => value)).toEqual(["16", "2"]);
    expect((await tx.list("t/", { keysOnly: true })).entries.map(({ key }) => key)).toEqual(["t/n", "t/new"]);
  });
  expect(await valuesOf(kv)).toEqual({ "t/n": "16", "t/new": "2" });
});

onEveryClerk("a read of the key conflicts, and a stale read takes precedence over a bound", async ({ kv, another }) => {
  const other = (await another?.()) ?? kv;
  await kv.put("t/n", "1");
  const seen = [];
  await kv.transaction(async (tx) => {
    incrementOnCommit(tx, "t/n", 1);
    if (seen.push(await tx.get("t/n")) === 1) await other.put("t/n", "10");
  });
  expect([seen, await kv.get("t/n")]).toEqual([["2", "11"], "11"]);

  await kv.put("t/price", "100");
  await kv.transaction(async (tx) => {
    const price = Number(await tx.get("t/price"));
    if (price === 100) await other.put("t/price", "5");
    incrementOnCommit(tx, "t/n", -price, { atLeast: 0 });
  });
  expect(await kv.get("t/n")).toBe("6");
});

onEveryClerk("only a key that the increment creates gets its TTL, and others keep theirs", async ({ kv }) => {
  await kv.put("t/timed", "1", { ttlMs: 500_000 });
  await kv.put("t/lasting", "1");
  await kv.transaction((tx) => {
    for (const key of ["t/timed", "t/lasting", "t/new", "t/kept"]) incrementOnCommit(tx, key, 1, { ttlMs: 900_000 });
    incrementOnCommit(tx, "t/new", 1, { ttlMs: 700_000 });
    tx.put("t/kept", "text", { keepTtl: true });
  });
  const { entries } = await kv.list("t/", { withTtl: true });
  expect(entries.map(({ key, value, ttlMs }) => [key, value, ttlMs])).toEqual([
    ["t/kept", "text", 900_000],
    ["t/lasting", "2", undefined],
    ["t/new", "2", 900_000],
    ["t/timed", "2", 500_000],
  ]);
});

onEveryClerk("other writes and transactions' reads keep their order among increments", async ({ kv }) => {
  const add = (by: number) => kv.transaction((tx) => incrementOnCommit(tx, "t/n", by));
  const double = () => kv.transaction(async (tx) => tx.put("t/n", String(2 * Number(await tx.get("t/n")))));
  const calls = [add(1), kv.put("t/n", "5"), add(1), add(2), double(), add(1), kv.append("t/n", "0"), add(3)];
  await Promise.all(calls);
  expect(await kv.get("t/n")).toBe("173");
});

onEveryClerk("increment stays within its bounds, in the order of the calls", async ({ kv }) => {
  await kv.put("t/stock", "2");
  const take = () => kv.increment("t/stock", -1, { atLeast: 0 }).catch((error) => error);
  const look = () => kv.get("t/stock");
  const results = await Promise.all([take(), look(), take(), take(), look(), kv.put("t/stock", "7"), take(), look()]);
  expect(results).toEqual([1, "1", 0, expect.any(OutOfBoundsError), "0", undefined, 6, "6"]);
  expect(results[3]).toMatchObject({ key: "t/stock", value: 0, maybeApplied: false });
  expect(results[3].message).toMatch(/^increment: .* below atLeast \(0\)/);

  let revision;
  const options = { atMost: 2, ttlMs: 600_000, onRevision: (written) => (revision = written) };
  expect(await kv.increment("t/seats", 2, options)).toBe(2);
  await expect(kv.increment("t/seats", 1, options)).rejects.toMatchObject({ code: "OUT_OF_BOUNDS", value: 2 });
  expect(await kv.entry("t/seats")).toMatchObject({ value: "2", ttlMs: 600_000, modified: revision });

  await kv.put("t/text", "two");
  await expect(kv.increment("t/text", 1, { atMost: 5 })).rejects.toMatchObject({ code: "NOT_INTEGER" });
  await expect(kv.increment("t/seats", 1, { atLeast: 3, atMost: 2 })).rejects.toThrow("swap them");
  await expect(kv.increment("t/seats", 1, { atMost: "3" })).rejects.toThrow("atMost must be a safe integer");
});

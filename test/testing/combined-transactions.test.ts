// @module-tag slow
// Runs examples/combined-transactions.mjs in the simulator.

import { AsyncLocalStorage } from "node:async_hooks";

import { expect, test, vi } from "vitest";

import { bookSeat, combineTransactions } from "../../examples/combined-transactions.mjs";
import { openStore } from "../../server/index.js";
import { simulateStore } from "../../testing/index.js";
import { byDepth } from "../harness/runner/depth.js";

const SEATS = 1500;

test("under faults, each guest gets at most one seat, and each confirmed guest has the seat that it was told", async () => {
  const totals = { confirmed: 0, unknown: 0, refused: 0 };
  await simulateStore({ seeds: byDepth(4, 40), conditions: { loss: 0.02 } }, async (cluster) => {
    const { clock, random } = cluster;
    const kv = cluster.clerk();
    await kv.putJSON("show", { seats: SEATS, booked: 0 });
    const confirmed = new Map();
    const refused = new Set();
    const endAt = clock.now() + 8000;
    let guests = 0;

    async function keepBooking(transaction) {
      while (clock.now() < endAt) {
        const guest = `guest ${guests++}`;
        const changesMind = random.next() < 0.01;
        const body = async (tx) => {
          const seat = await bookSeat(tx, guest);
          if (changesMind) throw new Error(`${guest} has left`);
          return seat;
        };
        try {
          confirmed.set(guest, await transaction(body));
        } catch (error) {
          // A caller must not get the error of another one.
          if (error.message.endsWith("has left")) expect(error.message).toBe(`${guest} has left`);
          if (error.maybeApplied) totals.unknown++;
          if (!error.maybeApplied) refused.add(guest);
        }
        await clock.sleep(random.int(0, 200));
      }
    }

    for (let i = 0; i < 2; i++) {
      cluster.spawn((clerk) => {
        // The short timeout makes some batches fail with an unknown outcome.
        const transaction = combineTransactions({ transaction: (body) => clerk.transaction(body, { timeoutMs: 300 }) });
        return Promise.all(Array.from({ length: 32 }, () => keepBooking(transaction)));
      });
    }
    await cluster.chaos(8000);
    await clock.sleep(5000);

    const seated = new Map();
    for await (const { key, value } of kv.scan("seats/")) {
      expect(seated.has(value) || refused.has(value), value).toBe(false);
      seated.set(value, Number(key.slice("seats/".length)));
    }
    expect((await kv.getJSON("show")).booked).toBe(seated.size);
    expect(seated.size).toBeLessThanOrEqual(SEATS);
    for (const [guest, seat] of confirmed) expect(seated.get(guest)).toBe(seat);
    totals.confirmed += confirmed.size;
    totals.refused += refused.size;
  });
  expect(Math.min(...Object.values(totals))).toBeGreaterThan(0);
});

test("callers that wait together share one revision, in the order of their calls", () =>
  simulateStore({ seeds: 1 }, async (cluster) => {
    const kv = cluster.clerk();
    await kv.putJSON("show", { seats: SEATS, booked: 0 });
    const transaction = combineTransactions(kv);
    const seats = await Promise.all(Array.from({ length: 100 }, (_, i) => transaction((tx) => bookSeat(tx, `${i}`))));
    expect(seats).toEqual(Array.from({ length: 100 }, (_, i) => i + 1));
    const { entries } = await kv.list("seats/");
    expect(new Set(entries.map(({ modified }) => modified)).size).toBe(2);
  }));

test("if one function throws, most of its neighbours still share their commits", () =>
  simulateStore({ seeds: 1 }, async (cluster) => {
    const kv = cluster.clerk();
    await kv.putJSON("show", { seats: SEATS, booked: 0 });
    const transaction = combineTransactions(kv);
    const book = (i) =>
      transaction(async (tx) => {
        await bookSeat(tx, `${i}`);
        if (i === 50) throw new Error("the guest has left");
      });
    const outcomes = await Promise.allSettled(Array.from({ length: 129 }, (_, i) => book(i)));
    expect(outcomes.flatMap(({ status }, i) => (status === "rejected" ? [i] : []))).toEqual([50]);
    const { entries } = await kv.list("seats/");
    expect(entries).toHaveLength(128);
    // The first caller runs alone, and each halving of the other 128 commits one half.
    expect(new Set(entries.map(({ modified }) => modified)).size).toBe(1 + 7);
  }));

test("a batch that times out does not run again", async () => {
  const timeout = Object.assign(new Error("the store is down"), { code: "TIMEOUT" });
  const clerk = { transaction: vi.fn<() => Promise<never>>().mockRejectedValue(timeout) };
  const transaction = combineTransactions(clerk);
  const outcomes = await Promise.allSettled(Array.from({ length: 100 }, () => transaction(() => {})));
  expect(new Set(outcomes.map(({ reason }) => reason))).toEqual(new Set([timeout]));
  expect(clerk.transaction).toHaveBeenCalledTimes(2);
});

test("each function sees the AsyncLocalStorage of its own caller", async () => {
  await using kv = await openStore();
  const transaction = combineTransactions(kv);
  const user = new AsyncLocalStorage();
  const names = ["ada", "bob", "cy"];
  const seen = names.map((name) => user.run(name, () => transaction(() => user.getStore())));
  expect(await Promise.all(seen)).toEqual(names);
});

// @module-tag slow
// Transactions that only overwrite a key queue for it only for the sake of one that reads it.

import { expect, test } from "vitest";

import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

/** Starts a transaction on each clerk about every `everyMs`, until `stop`. `isCounted` selects those for the report. */
function keepWriting({ clock, random }, clerks, everyMs, body) {
  const load = { isCounted: false, calls: 0, runs: 0, longestMs: 0 };
  const pending: Promise<void>[] = [];
  const stopped = new AbortController();
  async function write(clerk, id) {
    const beganAt = clock.now();
    const report = load.isCounted ? load : { ...load };
    report.calls++;
    await clerk.transaction((tx) => {
      report.runs++;
      return body(tx, id);
    });
    report.longestMs = Math.max(report.longestMs, clock.now() - beganAt);
  }
  const writers = clerks.map(async (clerk) => {
    while (!stopped.signal.aborted) {
      pending.push(write(clerk, pending.length));
      await clock.sleep(random.next() * 2 * everyMs);
    }
  });
  const stop = async () => {
    stopped.abort();
    await Promise.all(writers);
    await Promise.all(pending);
  };
  return Object.assign(load, { stop });
}

const addItem = (tx, id) => {
  tx.put(`cart/items/${id}`, "");
  tx.put("cart/last-item", String(id));
};

const readAndAddItem = async (tx, id) => {
  await tx.get(`cart/items/${id}`);
  addItem(tx, id);
};

test.each([
  [32, 50, "nothing", addItem],
  [2, 3, "nothing", addItem],
  [32, 50, "another key", readAndAddItem],
])(
  "%i clerks that overwrite every %i ms and read %s let a reader commit, and then stop queuing",
  (count, everyMs, _, body) =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const clerks = Array.from({ length: count }, () => server.clerk());
      const load = keepWriting(runtime, clerks, everyMs, body);
      await runtime.clock.sleep(200);

      const reader = server.clerk();
      let mostWaiters = 0;
      const check = async (tx) => {
        const last = await tx.get("cart/last-item");
        await runtime.clock.sleep(10);
        mostWaiters = Math.max(mostWaiters, (await reader.list("locks/")).entries.length);
        tx.put("cart/last-item", `${last}, checked`);
      };
      await reader.transaction(check, { timeoutMs: 3000 });
      expect(mostWaiters).toBeGreaterThan(1);

      await runtime.clock.sleep(2000);
      load.isCounted = true;
      await runtime.clock.sleep(500);
      expect((await reader.list("locks/")).entries).toEqual([]);
      await load.stop();
      expect(load.runs).toBe(load.calls);
      expect(load.longestMs).toBeLessThan(20);
    }),
);

test("a reader commits behind more overwriters than a check reads", () =>
  forSeeds(1, async (runtime) => {
    const server = oneServer(runtime);
    const clerks = Array.from({ length: 300 }, () => server.clerk());
    const load = keepWriting(runtime, clerks, 300, addItem);
    const check = async (tx) => {
      await tx.get("cart/last-item");
      await runtime.clock.sleep(5);
      tx.put("checked", "yes");
    };
    const reader = server.clerk();
    await runtime.clock.sleep(300);
    await reader.transaction(check, { timeoutMs: 20_000 });
    await load.stop();
    expect(await reader.get("checked")).toBe("yes");
  }));

test("a transaction that lists a range starves beside inserts, is told why, and commits with the manual's cure", () =>
  forSeeds(1, async (runtime) => {
    const server = oneServer(runtime);
    const warnings = [];
    const lister = server.clerk({ warn: (message) => warnings.push(message) });
    const clerks = Array.from({ length: 8 }, () => server.clerk());
    const load = keepWriting(runtime, clerks, 10, addItem);
    const count = async (tx) => {
      const { entries } = await tx.list("cart/items/");
      await runtime.clock.sleep(10);
      tx.put("cart/count", String(entries.length));
    };
    await runtime.clock.sleep(50);

    const cause = /the keys under "cart\/items\/".*no turns on a range.*also writes one key that this one reads/;
    await expect(lister.transaction(count, { timeoutMs: 1000 })).rejects.toThrow(cause);
    expect(warnings).toEqual([expect.stringMatching(cause)]);

    await lister.transaction((tx) => tx.get("cart/last-item").then(() => count(tx)), { timeoutMs: 1000 });
    await load.stop();
    expect(Number(await lister.get("cart/count"))).toBeGreaterThan(500);
  }));

test("an unchanged key is not blamed for the inserts into a range whose prefix has the same text", () =>
  forSeeds(1, async (runtime) => {
    const server = oneServer(runtime);
    const lister = server.clerk({ warn: () => {} });
    await lister.put("cart/items/", "the cart's title");
    const clerks = Array.from({ length: 8 }, () => server.clerk());
    const load = keepWriting(runtime, clerks, 10, addItem);
    const count = async (tx) => {
      await tx.get("cart/items/");
      const { entries } = await tx.list("cart/items/");
      await runtime.clock.sleep(10);
      tx.put("cart/count", String(entries.length));
    };
    await runtime.clock.sleep(50);

    await expect(lister.transaction(count, { timeoutMs: 1000 })).rejects.toThrow('the keys under "cart/items/"');
    await load.stop();
  }));

// @module-tag slow

import { expect, test } from "vitest";

import { makeClerk, type Transaction } from "../../../../kvraft/index.js";
import { withSlowSyncs } from "../../../harness/sim/slow-syncs.js";

const READS: Record<string, (tx: Transaction, item: string) => Promise<unknown>> = {
  before: (tx, item) => tx.get("count").then(() => tx.get(item)),
  after: (tx, item) => tx.get(item),
  "together with": (tx, item) => Promise.all([tx.get(item), tx.get("count")]),
};

test.each(Object.entries(READS))("a clerk's transactions that read a counter %s another key log once", (_when, read) =>
  withSlowSyncs(async ({ clerk, logEntries, latencies }) => {
    for (const callers of [16, 2]) {
      await clerk.put("count", "0");
      const before = logEntries();
      await latencies(callers, 0, async (caller) => {
        for (let i = 0; i < 64 / callers; i++) {
          await clerk.transaction(async (tx) => {
            await read(tx, `items/${caller}/${i}`);
            tx.put("count", String(Number(await tx.get("count")) + 1));
          });
        }
      });
      expect(await clerk.get("count")).toBe("64");
      expect((logEntries() - before) / 64).toBeLessThanOrEqual(1.1);
    }
  }),
);

test("a transaction that skips its commit joins the queue of other clerks without a further attempt", () =>
  withSlowSyncs(async ({ clerk, ends, latencies, runtime }) => {
    const clerks = [clerk, makeClerk(ends(), { runtime }), makeClerk(ends(), { runtime })];
    let attempts = 0;
    await latencies(12, 0, async (caller) => {
      for (let i = 0; i < 10; i++) {
        await clerks[caller % 3].transaction(async (tx) => {
          attempts++;
          await tx.get(`items/${caller}`);
          tx.put("count", String(Number(await tx.get("count")) + 1));
        });
      }
    });
    expect(await clerk.get("count")).toBe("120");
    expect(attempts / 120).toBeLessThan(3.2);
  }));

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { withNodes } from "../harness/sim/node-story.js";
import { burden, SMALL } from "./fairness.shared.js";

describe("a heavy client that is alone gets the whole cluster", () => {
  /** Measures the writes per second of one client with 500 in flight, while other clients write occasionally. */
  async function speed(delayMs: number, others: number): Promise<number> {
    let writes = 0;
    const conditions = { delayMs: [delayMs, delayMs] as [number, number] };
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clock } = cluster.runtime;
        const clerks = Array.from({ length: others }, () => cluster.connect().clerk);
        const done = await burden(cluster, { clerks: 500, connections: 1, valueBytes: 200, act: "put" });
        const end = clock.now() + 4000;
        const client = async (clerk: Clerk): Promise<void> => {
          for (; clock.now() < end; await clock.sleep(20)) await clerk.put("k", "v");
        };
        const all = Promise.all(clerks.map(client));
        await clock.sleep(3000);
        writes = -done();
        await clock.sleep(1000);
        writes += done();
        await all;
      },
      { ...SMALL, conditions },
    );
    return writes;
  }

  test("also over links of 50 ms, where another client hardly slows it down", async () => {
    const alone = await speed(50, 0);
    // Each write takes two round trips: client to leader, and leader to follower.
    expect(alone).toBeGreaterThan(0.75 * (500 / 0.2));
    expect(await speed(50, 1)).toBeGreaterThan(0.7 * alone);
  });
});

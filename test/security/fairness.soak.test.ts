import { describe, expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { withNodes } from "../harness/sim/node-story.js";
import { burden, DISK, type Heavy, SMALL } from "./fairness.shared.js";

/** Models the speed of a real CPU on large values, whose cost is mostly per byte. */
const LARGE = { processor: { bytesPerMs: 200_000 }, disk: { ...DISK, bytesPerMs: 500_000 } };
const MEASURED_MS = 600;

/** Measures the p99 latency of eight clients, each of which writes and reads small values sequentially. */
async function lightP99(cluster: NodeCluster, clerks: readonly Clerk[]): Promise<number> {
  const { clock } = cluster.runtime;
  const waits: number[] = [];
  const end = clock.now() + MEASURED_MS;
  const client = async (clerk: Clerk, i: number): Promise<void> => {
    await clock.sleep(i);
    while (clock.now() < end) {
      for (const act of [() => clerk.put(`light${i}`, "v".repeat(200)), () => clerk.get(`light${i}`)]) {
        const begun = clock.now();
        await act();
        waits.push(clock.now() - begun);
        await clock.sleep(5);
      }
    }
  };
  await Promise.all(clerks.map(client));
  return waits.toSorted((a, b) => a - b)[Math.floor(waits.length * 0.99)];
}

describe("one heavy client cannot starve others: their p99 stays below five times its normal value", () => {
  test.each<[string, Heavy]>([
    ["a thousand writes in flight", { clerks: 1000, connections: 1, valueBytes: 200, act: "put" }],
    ["a thousand reads in flight", { clerks: 1000, connections: 1, valueBytes: 200, act: "get" }],
    ["many connections", { clerks: 1000, connections: 20, valueBytes: 200, act: "put" }],
    ["reads of large values", { clerks: 64, connections: 2, valueBytes: 500_000, act: "get" }],
    ["large values", { clerks: 32, connections: 2, valueBytes: 500_000, act: "put" }],
  ])("%s", (_name, heavy) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const clerks = Array.from({ length: 8 }, () => cluster.connect().clerk);
        await Promise.all(clerks.map((clerk) => clerk.put("k", "v")));
        const normal = await lightP99(cluster, clerks);
        await burden(cluster, heavy);
        const burdened = await lightP99(cluster, clerks);
        expect(burdened).toBeLessThan(5 * normal);
      },
      heavy.valueBytes < 1000 ? SMALL : LARGE,
    ),
  );
});

test("clients that wait for locks do not slow down the others", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const { clock } = cluster.runtime;
    const light = cluster.connect().clerk;
    const clerks = Array.from({ length: 10 }, () => cluster.connect().clerk);
    const held: number[] = [];
    const holders = Array.from({ length: 500 }, async (_, i) => {
      const lock = await clerks[i % clerks.length]!.lock(`${i % 20}`);
      held.push(lock.token);
      await lock.release();
    });
    for (; held.length < 100; await clock.sleep(20)) await light.put("k", "v");
    const begun = clock.now();
    await Promise.all(holders);
    expect(clock.now() - begun).toBeLessThan(1000);
  }, SMALL));

// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { withNodes } from "../harness/sim/node-story.js";

const DISK = { syncMs: [0.3, 0.6] as [number, number] };
/** Models a CPU that handles about 10,000 small writes a second, with their whole cost charged per byte. */
const SMALL = { processor: { bytesPerMs: 10_000 }, disk: DISK };

interface Heavy {
  readonly clerks: number;
  readonly connections: number;
  readonly valueBytes: number;
  readonly act: "put" | "get";
}

/** Returns how long to simulate a load. Large values take much real time for each simulated millisecond. */
const durationFor = ({ valueBytes }: Heavy, fullMs: number): number =>
  byDepth(fullMs / (valueBytes < 1000 ? 2 : 4), fullMs);

/** Keeps all clerks busy. Returns a function that counts their completed operations. */
async function burden(cluster: NodeCluster, heavy: Heavy): Promise<() => number> {
  const { clerks: count, connections, valueBytes, act } = heavy;
  const clients = Array.from({ length: connections }, () => cluster.connect());
  const clerks = Array.from({ length: count }, (_, i) => clients[i % connections]!.makeClerk());
  const value = "v".repeat(valueBytes);
  let done = 0;
  await Promise.all(Array.from({ length: 10 }, (_, i) => clerks[i]!.put(`heavy${i}`, value)));
  const work = async (clerk: Clerk, i: number): Promise<void> => {
    for (;;) {
      if (act === "put") {
        await clerk.put(`heavy${i % 10}`, value);
      } else {
        await clerk.get(`heavy${i % 10}`);
      }
      done++;
    }
  };
  for (const [i, clerk] of clerks.entries()) void work(clerk, i);
  await cluster.runtime.clock.sleep(durationFor(heavy, 500));
  return () => done;
}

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

/** Models the speed of a real CPU on large values, whose cost is mostly per byte. */
const LARGE = { processor: { bytesPerMs: 200_000 }, disk: { ...DISK, bytesPerMs: 500_000 } };
const MEASURED_MS = 600;

/** Measures the p99 latency of eight clients, each of which writes and reads small values sequentially. */
async function lightP99(cluster: NodeCluster, clerks: readonly Clerk[], heavy: Heavy): Promise<number> {
  const { clock } = cluster.runtime;
  const waits: number[] = [];
  const end = clock.now() + durationFor(heavy, MEASURED_MS);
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
        const normal = await lightP99(cluster, clerks, heavy);
        await burden(cluster, heavy);
        const burdened = await lightP99(cluster, clerks, heavy);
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

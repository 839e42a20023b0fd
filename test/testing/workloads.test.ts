// @module-tag slow

import { expect } from "vitest";

import { KvraftError } from "../../runtime/index.js";
import type { Clerk } from "../../kvraft/index.js";
import { EventKind } from "../../sim/internal.js";
import { byDepth } from "../harness/runner/depth.js";
import { testVariants } from "../harness/runner/variants.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, recordOf, sleep } from "./helpers.js";

type Call = (clerk: Clerk, key: string, value: string) => Promise<unknown>;

const limit = { timeoutMs: 400 };

const CHECKED: readonly Call[] = [
  (clerk, key) => clerk.get(key, limit),
  (clerk, key) => clerk.entry(key, limit),
  (clerk, key, value) => clerk.put(key, value, limit),
  (clerk, key, value) => clerk.putJSON(key, { value }, limit),
  (clerk, key, value) => Promise.all([clerk.append(key, value, limit), clerk.read(key, limit)]),
  (clerk, key) => clerk.delete(key, limit),
  async (clerk, key, value) => clerk.putIf(key, value, (await clerk.read(key, limit))?.version ?? 0, limit),
  (clerk, key) => clerk.transaction((tx) => tx.entry(key), limit),
];

const UNCHECKED: readonly Call[] = [
  (clerk, key, value) => clerk.put(key, value, { ttlMs: 200 }),
  (clerk, key, value) => clerk.putIf(key, value, 0, { ttlMs: 200 }),
  async (clerk, key, value) => clerk.put(key, value, { lease: await clerk.lease({ ttlMs: 2000 }) }),
  (clerk, key) => clerk.put(key, Uint8Array.of(255)),
  (clerk, key) => clerk.touch(key, 100),
  (clerk, key) => clerk.increment(key),
  (clerk, key) => clerk.deleteRange(key.slice(0, 1)),
  (clerk, key, value) => clerk.transaction((tx) => tx.put(key, value)),
  (clerk, key) => clerk.withLock(key, { ttlMs: 500 }, () => clerk.get(key)),
];

testVariants(["raft", "paxos"] as const)("a correct store on %s passes, whatever the programs call", async (engine) => {
  let succeeded = 0;
  await simulateStore({ seeds: byDepth(1, 2) * UNCHECKED.length, engine }, async (cluster) => {
    const { random, seed } = cluster;
    // A seed has only one kind of unchecked call, because a second kind would exclude the key in its place.
    const mixed = [...CHECKED, UNCHECKED[seed % UNCHECKED.length]!];
    const program = async (clerk: Clerk): Promise<never> => {
      for (;;) {
        const calls = random.next() < 0.5 ? mixed : CHECKED;
        const value = random.next() < 0.2 ? "" : String(random.int(1, 999));
        try {
          await calls[random.int(0, calls.length - 1)]!(clerk, calls === mixed ? "mixed" : "plain", value);
          succeeded++;
        } catch (error) {
          if (!(error instanceof KvraftError) || error.code === "INVALID_ARGUMENT") throw error;
        }
        await sleep(random.int(0, 100));
      }
    };
    for (let i = 0; i < 3; i++) cluster.spawn(program);
    await cluster.chaos(10_000);
  });
  expect(succeeded).toBeGreaterThan(byDepth(500, 1000));
});

testVariants(["raft", "paxos"] as const)("recording does not change a run on %s that has snapshots", async (engine) => {
  const error = await failureOf({ engine }, async (cluster) => {
    const clerk = cluster.clerk();
    cluster.machine(0).crash();
    for (let i = 0; i < 30; i++) await clerk.put(`key ${i}`, "x".repeat(100_000));
    cluster.machine(0).start();
    cluster.machine(1).crash();
    cluster.machine(1).start();
    await sleep(5000);
    throw new Error("the end");
  });
  expect(error).toMatchObject({ code: "SEED_FAILED", cause: { message: "the end" } });
  expect(recordOf(error).events.kind).toContain(EventKind.restore);
});

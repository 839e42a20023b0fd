// @module-tag slow

import { describe, expect, test } from "vitest";

import { simulate } from "../../../../../sim/index.js";
import { NodeCluster, type NodeClusterOptions } from "../../../../../tools/sweep/nodes/index.js";
import { seedsOf } from "../../../../harness/runner/depth.js";
import { describeVariants, testVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { track } from "../../../../harness/waiting.js";

const story = (seed: number, options: NodeClusterOptions, tell: (cluster: NodeCluster) => Promise<void>) =>
  simulate({ seed }, async (runtime) => tell(await NodeCluster.start(runtime, options)));

/** Freezes the leader, and resolves once the other nodes have a new one. */
async function freezeLeader(cluster: NodeCluster): Promise<number> {
  const { id } = await cluster.leader();
  cluster.machine(id).pause();
  const others = cluster.ids.filter((other) => other !== id);
  return (await cluster.leader("kv", others)).id;
}

describeVariants(["raft", "paxos"] as const)("after the leader freezes (%s)", (engine) => {
  test.each(seedsOf(3))("a client that only watches is not behind a writer, seed %i", (seed) =>
    story(seed, { settings: { engine } }, async (cluster) => {
      const { clock } = cluster.runtime;
      const changes = cluster.connect().clerk.watch("k", { from: 1 })[Symbol.asyncIterator]();
      const change = track(changes.next());
      await clock.sleep(1000 + 170 * (seed % 100));
      await cluster.node(await freezeLeader(cluster)).clerk.put("k", "v");
      await clock.sleep(500);
      expect(change.value?.value).toMatchObject({ revision: 1 });
    }),
  );

  test("a write that has timed out twice reaches the new leader as soon as there is one", () =>
    story(1, { settings: { engine } }, async (cluster) => {
      const { clock } = cluster.runtime;
      const { clerk } = cluster.connect();
      await clerk.put("k", "finds the leader");
      const leader = await cluster.leader();
      const others = cluster.ids.filter((id) => id !== leader.id);
      for (const id of cluster.ids) cluster.machine(id).pause();
      const write = track(clerk.put("k", "v"));
      // By now the client has tried all three servers, and waits at the leader with a timeout of eight seconds.
      await clock.sleep(3500);
      for (const id of others) cluster.machine(id).resume();
      await cluster.leader("kv", others);
      await clock.sleep(300);
      expect(write).toEqual({ settled: true, value: undefined });
    }));
});

testVariants(["raft", "paxos"] as const)("two nodes work without delay while the third is down (%s)", (engine) =>
  withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      await cluster.startAll();
      await cluster.leader();
      cluster.crash(3);
      const { clerk } = cluster.connect();
      await clerk.put("k", "finds the leader");
      // The operations span several attempts to connect to the third node. One that waited for it would time out.
      for (const endMs = clock.now() + 5000; clock.now() < endMs; await clock.sleep(50)) {
        await clerk.put("k", "v", { timeoutMs: 50 });
        expect(await clerk.get("k", { timeoutMs: 50 })).toBe("v");
      }
    },
    { settings: { engine } },
  ),
);

describe("long polls", () => {
  const limits = { maxInFlight: 16, maxLongPolls: 32 };

  test("that were cancelled delay no read, write or keep-alive", () =>
    story(1, { nodes: 1, settings: { limits } }, async (cluster) => {
      const { clerk } = cluster.connect({ limits });
      const lock = await clerk.lock("primary", { ttlMs: 1000 });
      for (let i = 0; i < 200; i++) {
        const changes = clerk.watch(`quiet/${i}`, { from: 1 })[Symbol.asyncIterator]();
        await clerk.put("k", "v", { timeoutMs: 50 });
        await clerk.get("k", { timeoutMs: 50 });
        await changes.return?.();
      }
      expect(lock.signal.aborted).toBe(false);
    }));

  test("beyond the limit are queued, and miss nothing", () =>
    story(1, { settings: { limits } }, async (cluster) => {
      const { clerk } = cluster.connect({ limits });
      const next = () => clerk.watch("k", { from: 1 })[Symbol.asyncIterator]().next();
      const changes = Promise.all(Array.from({ length: 100 }, next));
      await cluster.runtime.clock.sleep(6000);
      await clerk.put("k", "v", { timeoutMs: 100 });
      expect(new Set((await changes).map(({ value }) => JSON.stringify(value))).size).toBe(1);
    }));
});

test.each(["get", "put"] as const)("a lease outlives its client's backlog of %s calls on a slow link", (kind) =>
  story(1, { nodes: 1, conditions: { bytesPerMs: 100 } }, async (cluster) => {
    const { clock } = cluster.runtime;
    const { clerk } = cluster.connect();
    const lease = await clerk.lease({ ttlMs: 3000 });
    const begun = clock.now();
    const key = (i: number): string => `${i}`.padEnd(200);
    await Promise.all(
      Array.from({ length: 3000 }, (_, i) => (kind === "get" ? clerk.get(key(i)) : clerk.put(key(i), ""))),
    );
    expect(clock.now() - begun).toBeGreaterThan(3000);
    expect(lease.signal.aborted).toBe(false);
  }),
);

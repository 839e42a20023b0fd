// @module-tag slow

import { expect, test } from "vitest";

import { DISK_CHECK_MS, watchDisk } from "../../../../../server/node/group/disk-watch.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, nodeStory, withNodes } from "../../../../harness/sim/node-story.js";

const engines = ["raft", "paxos"] as const;
const BYTES_PER_MS = 1000;

test("a busy node does not mistake its own stall for a hanging disk, whichever callback runs first", async () => {
  const { errors, logger } = listener();
  await withNodes(
    async (cluster) => {
      const node = await cluster.start(1);
      await node.clerk.put("k", "");
      const { computer } = cluster.machine(1).host;
      // The watchdog polls every half second, so one of these writes is in flight when it does.
      for (let pauseMs = 0; pauseMs <= 500; pauseMs += 10) {
        await cluster.runtime.clock.sleep(pauseMs);
        const write = node.clerk.put("k", "v");
        await cluster.runtime.clock.sleep(1);
        computer?.code(6000 * BYTES_PER_MS);
        await write;
      }
      expect(errors).toEqual([]);
      // It still notices a disk that does hang.
      cluster.machine(1).timing.hungUntil = cluster.runtime.clock.now() + 8000;
      await node.clerk.put("k", "w");
      expect(errors[0]).toMatch(/the disk hangs; no other node could lead/);
    },
    { nodes: 1, settings: { logger }, disk: { syncMs: [5, 5] }, processor: { bytesPerMs: BYTES_PER_MS } },
  );
});

test("only time in which the watchdog could poll counts, however long a write has waited", () => {
  let hangs = 0;
  const stats = { syncs: 1, waitingWrites: 1, busyBytes: 0, oldestWaitMs: 60_000 };
  const check = watchDisk(
    () => stats,
    () => hangs++,
  );
  for (let ms = 0; ms < 4000; ms += DISK_CHECK_MS) check();
  expect(hangs).toBe(0);
  for (let ms = 0; ms < 4000; ms += DISK_CHECK_MS) check();
  expect(hangs).toBeGreaterThan(0);
});

describeVariants(engines)("a slow disk does not count as hanging (%s)", (engine) => {
  test("a sync that takes two seconds, on one node or on all", async () => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const leader = await cluster.leader();
        const { term } = kvOf(cluster, leader.id);
        for (const slow of [[leader.id], cluster.ids]) {
          for (const id of slow) cluster.machine(id).timing.hungUntil = cluster.runtime.clock.now() + 2000;
          await leader.clerk.put("k", "v");
          await cluster.runtime.clock.sleep(3000);
        }
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
        expect(errors).toEqual([]);
      },
      { settings: { engine, logger } },
    );
  });

  const MB = 1 << 20;

  test.each([true, false])("large values that take seconds, written and synced in one operation: %s", async (at) => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const leader = await cluster.leader();
        const { term } = kvOf(cluster, leader.id);
        const begun = cluster.runtime.clock.now();
        // These writes keep every disk busy for six election timeouts.
        await leader.clerk.put("k", "".padEnd(6 * MB));
        expect(cluster.runtime.clock.now() - begun).toBeGreaterThan(6000);
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
        expect(errors).toEqual([]);
      },
      { settings: { engine, logger }, disk: { syncMs: [1, 5], bytesPerMs: BYTES_PER_MS, writesSynced: at } },
    );
  });
});

describeVariants(engines)("leadership (%s)", (engine) => {
  const troubles: Record<string, (cluster: NodeCluster, id: number) => () => void> = {
    "a disk that hangs": (cluster, id) => {
      cluster.machine(id).timing.hungUntil = cluster.runtime.clock.now() + 10_000;
      return () => {};
    },
    "a full disk": (cluster, id) => {
      const { faults } = cluster.machine(id).disk;
      faults.capacityBytes = 0;
      return () => void (faults.capacityBytes = Infinity);
    },
  };

  test.each(Object.entries(troubles))("%s: a leader stays if the others could not elect one", (_, begin) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "a");
        const leader = await cluster.leader();
        cluster.crash(1 + (leader.id % 3));
        await cluster.runtime.clock.sleep(2000);
        const { term } = kvOf(cluster, leader.id);
        const end = begin(cluster, leader.id);
        // A full disk refuses the write, so the program repeats it.
        const append = (): Promise<unknown> =>
          clerk.putIf("k", "ab", 1).catch((error: { code: string }) => {
            if (error.code !== "DISK_FULL") throw error;
            return cluster.runtime.clock.sleep(500).then(append);
          });
        const write = append();
        await cluster.runtime.clock.sleep(9000);
        expect(kvOf(cluster, leader.id)).toMatchObject({ role: "leader", term });
        end();
        await write;
        expect(await clerk.get("k")).toBe("ab");
        expect(kvOf(cluster, leader.id)).toMatchObject({ role: "leader", term });
      },
      { settings: { engine } },
    ),
  );

  test.each([1, 2])("is not transferred to a dead node, whichever of the two it is: %i", (dead) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "a");
        const leader = await cluster.leader();
        const [gone, heir] = [dead, 3 - dead].map((step) => 1 + ((leader.id - 1 + step) % 3)) as [number, number];
        cluster.crash(gone);
        await cluster.runtime.clock.sleep(2000);
        const begun = cluster.runtime.clock.now();
        await leader.transferLeadership("kv");
        await clerk.append("k", "b");
        expect(cluster.runtime.clock.now() - begun).toBeLessThan(200);
        expect((await cluster.leader()).id).toBe(heir);
      },
      { settings: { engine } },
    ),
  );
});

test(
  "a closing node transfers leadership to a running node",
  nodeStory(async (cluster, leader, clerk) => {
    cluster.crash(1 + (leader % 3));
    await cluster.runtime.clock.sleep(2000);
    const begun = cluster.runtime.clock.now();
    await cluster.node(leader).close();
    // No other node can lead then, because the last one has no majority.
    expect(cluster.runtime.clock.now() - begun).toBeLessThan(1500);
    await expect(clerk.get("k", { timeoutMs: 1000 })).rejects.toMatchObject({ code: "TIMEOUT" });
  }),
);

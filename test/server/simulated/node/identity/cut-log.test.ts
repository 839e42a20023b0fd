// @module-tag slow
// A clean stop records where the log ends. ../../../embedded/copies.test.ts has single stores on the real file system.

import { expect, test } from "vitest";

import { countKeys } from "../../../../../server/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { CLUSTER_VERSION } from "../../../../../service/internal.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { nodeStory, withNodes, writeFile } from "../../../../harness/sim/node-story.js";
import { directoryOf, logsIn, settled } from "../../node-files.js";

async function stop(cluster, id) {
  await cluster.node(id).close();
  cluster.crash(id, true);
}

const newestLogOf = (cluster, id) => `${directoryOf(id)}/${logsIn(cluster, directoryOf(id)).at(-1)}`;

async function cutAt(cluster, id, text) {
  const bytes = Buffer.from(cluster.machine(id).disk.peek(newestLogOf(cluster, id)));
  await writeFile(cluster, id, newestLogOf(cluster, id), bytes.subarray(0, bytes.indexOf(text)));
}

testVariants(ENGINE_NAMES)("a node with a cut log outvotes nobody, and can replace its data (%s)", (engine) =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("orders/0", "order 0 ");
      await cluster.until(() => cluster.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
      await stop(cluster, 3);
      for (let i = 1; i < 30; i++) await clerk.put(`orders/${i}`, `order ${i} `);
      await Promise.all([stop(cluster, 1), stop(cluster, 2)]);
      await cutAt(cluster, 2, "order 10 ");
      const identity = cluster.machine(2).disk.peek("/data/node-2/node.json");

      const error = await cluster.start(2).catch((thrown) => thrown);
      expect(error.code).toBe("CORRUPT_LOG");
      expect(error.message).toMatch(
        /--replace-lost-data.*"kvraft backup salvaged.backup --from-dir \/data\/node-2 --salvage/,
      );
      expect(cluster.machine(2).disk.peek("/data/node-2/node.json")).toEqual(identity);

      await Promise.all([cluster.start(1), cluster.start(3), cluster.start(2, { replaceLostData: true })]);
      await settled(cluster, 30);
      expect(await countKeys(clerk, "orders/")).toBe(30);

      // The new log has the old one's number, and is shorter.
      cluster.crash(2);
      await cluster.start(2);
      expect(cluster.failures).toEqual([]);
    },
    { settings: { engine } },
  ),
);

test(
  "a log that has replaced a lost one may be shorter than that was",
  nodeStory(async (cluster, leader, clerk) => {
    const id = (leader % 3) + 1;
    for (let i = 0; i < 100; i++) await clerk.put("k", "x".repeat(100));
    await stop(cluster, id);
    cluster.machine(id).disk.lose(directoryOf(id));
    cluster.isolate(id);
    await cluster.start(id, { replaceLostData: true });
    expect(logsIn(cluster, directoryOf(id))).toEqual(["wal-0000000000000001.log"]);
    cluster.crash(id);

    cluster.rejoin(id);
    await cluster.start(id, { replaceLostData: true });
    await settled(cluster, 101);
  }),
);

test(
  "a stop succeeds on a full disk without a reserve, and the node starts again",
  nodeStory(async (cluster, leader, clerk) => {
    const { faults } = cluster.machine(leader).disk;
    faults.capacityBytes = 0;
    await stop(cluster, leader);

    faults.capacityBytes = Infinity;
    await cluster.start(leader);
    await clerk.put("k", "b");
    await settled(cluster, 2);
  }),
);

/** Returns a node that leads no group. A leader's stop would first wait for its handover, which needs the disk. */
async function pureFollower(cluster, leader) {
  const usersLeader = await cluster.leader("users");
  return cluster.ids.find((id) => id !== leader && id !== usersLeader.id);
}

test(
  "a stop ends in time on a disk that stalls while the log is idle, and the node starts again",
  nodeStory(async (cluster, leader) => {
    const id = await pureFollower(cluster, leader);
    const { clock } = cluster.runtime;
    await clock.sleep(2000);
    const stoppedAt = clock.now();
    cluster.machine(id).timing.hungUntil = stoppedAt + 60_000;
    await expect(cluster.node(id).close()).rejects.toMatchObject({ name: "CloseTimeoutError" });
    expect(clock.now() - stoppedAt).toBeLessThan(6000);

    cluster.crash(id, true);
    await cluster.start(id);
    await settled(cluster, 1);
  }),
);

test.each([600, 2000, 4000])("a stop succeeds on a disk whose syncs take %i ms", (syncMs) =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.node(1);
      await clerk.put("k", "a");
      cluster.machine(1).timing.extraSyncMs = syncMs;
      await clerk.put("k", "b", { timeoutMs: 60_000 });
      await stop(cluster, 1);

      cluster.machine(1).timing.extraSyncMs = 0;
      await cluster.start(1);
      expect(await cluster.node(1).clerk.get("k")).toBe("b");
    },
    { nodes: 1 },
  ),
);

test(
  "a stop ends in time on a disk that stalls after a slow sync, and the node starts again",
  nodeStory(async (cluster, leader, clerk) => {
    const id = await pureFollower(cluster, leader);
    const { clock } = cluster.runtime;
    const { timing } = cluster.machine(id);
    timing.extraSyncMs = 600;
    await clerk.put("k", "b");
    await clock.sleep(5000);
    expect(cluster.node(id).status().groups.kv.disk.lastSyncMs).toBeGreaterThan(500);

    const stoppedAt = clock.now();
    timing.hungUntil = stoppedAt + 60_000;
    await expect(cluster.node(id).close()).rejects.toMatchObject({ name: "CloseTimeoutError" });
    expect(clock.now() - stoppedAt).toBeLessThan(6000);

    cluster.crash(id, true);
    timing.extraSyncMs = 0;
    await cluster.start(id);
    await settled(cluster, 2);
  }),
);

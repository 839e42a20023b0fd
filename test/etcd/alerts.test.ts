// @module-tag slow

// Each test causes one fault in a simulated cluster, and evaluates the condition of one of etcd's standard alerts on
// the nodes' scrapes with and without it.
import { expect, test } from "vitest";

import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { withNodes } from "../harness/sim/node-story.js";

const PORT = socketlessEtcd(() => {});

async function sample(cluster: NodeCluster, series: string, id = 1): Promise<number> {
  const line = (await cluster.node(id).metrics()).split("\n").find((each) => each.startsWith(`${series} `));
  expect(line, series).toBeDefined();
  return Number(line!.slice(series.length));
}

async function start(cluster: NodeCluster) {
  await cluster.startAll();
  const { clerk } = cluster.connect();
  await clerk.put("k", "v");
  await cluster.leader();
  return clerk;
}

test("no leader, and too few members: etcd_server_has_leader == 0, and its sum below a majority of the targets", () =>
  withNodes(
    async (cluster) => {
      await start(cluster);
      const flags = () => Promise.all(cluster.running.map(({ id }) => sample(cluster, "etcd_server_has_leader", id)));
      expect(await flags()).toEqual([1, 1, 1]);
      cluster.crash(2);
      cluster.crash(3);
      await cluster.runtime.clock.sleep(5000);
      expect(await flags()).toEqual([0]);
    },
    { settings: PORT },
  ));

test("leader changes: increase(etcd_server_leader_changes_seen_total[15m]) >= 4", () =>
  withNodes(
    async (cluster) => {
      await start(cluster);
      const before = await sample(cluster, "etcd_server_leader_changes_seen_total");
      for (let i = 0; i < 4; i++) {
        await (await cluster.leader()).transferLeadership("kv");
        await cluster.runtime.clock.sleep(1000);
      }
      expect((await sample(cluster, "etcd_server_leader_changes_seen_total")) - before).toBe(4);
    },
    { settings: PORT },
  ));

test("slow syncs: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5", () =>
  withNodes(
    async (cluster) => {
      const clerk = await start(cluster);
      const upTo = (le: string) => sample(cluster, `etcd_disk_wal_fsync_duration_seconds_bucket{le="${le}"}`);
      const slowFraction = async () => 1 - (await upTo("0.512")) / (await upTo("+Inf"));
      expect(await slowFraction()).toBe(0);
      for (let i = 0; i < 3; i++) {
        cluster.machine(1).timing.hungUntil = cluster.runtime.clock.now() + 700;
        await clerk.put("k", "v");
      }
      expect(await slowFraction()).toBeGreaterThan(0.01);
    },
    { nodes: 1, settings: PORT, disk: { writesSynced: true } },
  ));

test.each([{ maxStateBytes: 50_000 }, { maxKeys: 50 }])(
  "a full store, with %j: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95",
  (limit) =>
    withNodes(
      async (cluster) => {
        const clerk = await start(cluster);
        const used = async () =>
          (await sample(cluster, "etcd_mvcc_db_total_size_in_bytes")) /
          (await sample(cluster, "etcd_server_quota_backend_bytes"));
        // The history does not count.
        for (let i = 0; i < 60; i++) await clerk.put("k", "x".repeat(1000));
        expect(await used()).toBeLessThan(0.05);
        const fill = async () => {
          for (let i = 0; ; i++) await clerk.put(`key/${i}`, "x".repeat(1000));
        };
        await expect(fill()).rejects.toMatchObject({ code: "STORE_FULL" });
        expect(await used()).toBeGreaterThan(0.95);
      },
      { nodes: 1, settings: { ...PORT, ...limit } },
    ),
);

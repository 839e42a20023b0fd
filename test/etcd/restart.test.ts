// For how long a whole node holds gRPC clients after its start. test/etcd/wire/holding.test.ts shows how it holds them.

import { describe, expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { silentLogger } from "../../transport/index.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { kvOf, withNodes } from "../harness/sim/node-story.js";

const ELECTION_TIMEOUT_MS = 500;

/** Starts a node. `heldMs` resolves to the time for which its port holds clients, and `reasons` has why it stopped. */
async function start(cluster, id, settings = {}) {
  const { clock } = cluster.runtime;
  const port = { reasons: [] };
  const measure = async ({ isOn, ended }) => {
    const hold = { isOver: false };
    void ended.then(() => (hold.isOver = true));
    let heldMs = 0;
    for (; !hold.isOver; await clock.sleep(1)) if (isOn()) heldMs++;
    return heldMs;
  };
  const etcd = socketlessEtcd((_, { grpcHold }) => (port.heldMs = measure(grpcHold)));
  const info = ({ reason }, text) => text.includes("takes gRPC") && port.reasons.push(reason);
  const begun = clock.now();
  await cluster.start(id, { ...etcd, logger: { ...silentLogger, info }, ...settings });
  return { ...port, startMs: clock.now() - begun };
}

describe.each(ENGINE_NAMES)("%s", (engine) => {
  const settings = { engine, electionTimeout: ELECTION_TIMEOUT_MS };

  /** Runs `tell` after a follower has crashed, and has missed 200 writes. */
  const withFollowerDown = (tell) =>
    withNodes(
      async (cluster) => {
        await Promise.all(cluster.ids.map((id) => start(cluster, id)));
        const { clerk } = cluster.connect();
        await clerk.put("k", "first");
        await cluster.runtime.clock.sleep(3000);
        const leader = (await cluster.leader()).id;
        const follower = (leader % 3) + 1;
        cluster.crash(follower);
        for (let i = 0; i < 200; i++) await clerk.put(`k${i}`, "v");
        await tell({ cluster, clerk, leader, follower });
      },
      { settings },
    );

  test.each([false, true])("a new cluster holds nothing (replaceLostData: %s)", (replaceLostData) =>
    withNodes(
      async (cluster) => {
        const ports = await Promise.all(cluster.ids.map((id) => start(cluster, id, { replaceLostData })));
        expect(await Promise.all(ports.map(({ heldMs }) => heldMs))).toEqual([0, 0, 0]);
      },
      { settings },
    ),
  );

  test("a cluster of one holds nothing", () =>
    withNodes(
      async (cluster) => {
        await start(cluster, 1);
        await cluster.node(1).clerk.put("k", "v");
        await cluster.node(1).close();
        cluster.crash(1);
        expect(await (await start(cluster, 1)).heldMs).toBe(0);
      },
      { settings, nodes: 1 },
    ));

  test("a restarted node holds until it has caught up, also under load, and its start does not wait", () =>
    withFollowerDown(async ({ cluster, clerk, leader, follower }) => {
      const { commitIndex } = kvOf(cluster, leader);
      const load = new AbortController();
      const callers = Array.from({ length: 8 }, async () => {
        while (!load.signal.aborted) await clerk.put("busy", "v");
      });
      cluster.isolate(follower);
      const { heldMs, startMs } = await start(cluster, follower);
      await cluster.runtime.clock.sleep(1000);
      cluster.rejoin(follower);

      expect(await heldMs).toBeGreaterThan(1000);
      expect(await heldMs).toBeLessThan(6 * ELECTION_TIMEOUT_MS);
      expect(kvOf(cluster, follower).appliedIndex).toBeGreaterThanOrEqual(commitIndex);
      expect(startMs).toBeLessThan(100);
      load.abort();
      await Promise.all(callers);
    }));

  test("a node that has lost its data holds until it has caught up", () =>
    withFollowerDown(async ({ cluster, leader, follower }) => {
      const { commitIndex } = kvOf(cluster, leader);
      const { heldMs, reasons } = await start(cluster, follower, { dataDir: "/empty", replaceLostData: true });
      expect(await heldMs).toBeGreaterThan(0);
      expect(reasons).toEqual(["this node has caught up"]);
      expect(kvOf(cluster, follower).appliedIndex).toBeGreaterThanOrEqual(commitIndex);
    }));

  test("a node has not caught up while it has the leader's snapshot, but not the entries after it", () =>
    withNodes(
      async (cluster) => {
        const { clock } = cluster.runtime;
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "first");
        const leader = (await cluster.leader()).id;
        const follower = (leader % 3) + 1;
        cluster.crash(follower);

        // The leader retains 8 MiB of its compacted log. The follower misses more, so it needs the snapshot.
        for (let i = 0; i < 40; i++) await clerk.put("k", "v".repeat(500_000));
        for (let i = 0; i < 50; i++) await clerk.put("k", "after the snapshot");
        const { commitIndex } = kvOf(cluster, leader);
        await clock.sleep(1000);

        const { heldMs, reasons } = await start(cluster, follower);
        const { kv } = cluster.node(follower).groupOf("kv");
        while (!kv.isCaughtUp && !kv.raft.lag().isCurrent) await clock.sleep(0.1);
        expect(kv.lastApplied).toBeGreaterThanOrEqual(commitIndex);
        await heldMs;
        expect(reasons).toEqual(["this node has caught up"]);
      },
      { settings: { ...settings, maxRaftState: 10_000_000, maxHistoryBytes: 0 } },
    ));

  test("a node that finds no leader holds for six election timeouts", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      const { heldMs, reasons } = await start(cluster, follower);
      expect(await heldMs).toBeCloseTo(6 * ELECTION_TIMEOUT_MS, -2);
      expect(reasons).toEqual(["this node finds no leader"]);
    }));

  test("a node that has a leader but cannot catch up holds for 15 s", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      const { heldMs, reasons } = await start(cluster, follower);
      vi.spyOn(cluster.node(follower).groupOf("kv").kv, "isCurrent", "get").mockReturnValue(false);
      expect(await heldMs).toBeCloseTo(15_000, -2);
      expect(reasons).toEqual(["this node has not caught up within 15000 ms"]);
    }));

  test("a long election timeout does not extend the 15 s", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      expect(await (await start(cluster, follower, { electionTimeout: 10_000 })).heldMs).toBeCloseTo(15_000, -2);
    }));

  test("a stop ends the wait", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      const { heldMs } = await start(cluster, follower);
      await cluster.node(follower).close();
      expect(await heldMs).toBeLessThan(ELECTION_TIMEOUT_MS);
    }));
});

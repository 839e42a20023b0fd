// @module-tag slow
// For how long a whole node holds gRPC clients after its start. test/etcd/wire/holding.test.ts shows how it holds them.

import { expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { silentLogger } from "../../transport/index.js";
import { describeVariants, pinned } from "../harness/runner/variants.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { callOf } from "../harness/sim/etcd-story.js";
import { kvOf, withNodes } from "../harness/sim/node-story.js";

const ELECTION_TIMEOUT_MS = 500;
const MAX_HOLD_MS = 2000;

/** The services of each node's etcd port. */
const servicesOf = new WeakMap();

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
  const etcd = socketlessEtcd((services, { grpcHold }) => Object.assign(port, { services, heldMs: measure(grpcHold) }));
  const info = ({ reason }, text) => text.includes("takes gRPC") && port.reasons.push(reason);
  const begun = clock.now();
  await cluster.start(id, { ...etcd, logger: { ...silentLogger, info }, ...settings });
  servicesOf.set(cluster.node(id), port.services);
  return { ...port, startMs: clock.now() - begun };
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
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
      const { heldMs, reasons, startMs } = await start(cluster, follower);
      await cluster.runtime.clock.sleep(300);
      cluster.rejoin(follower);

      expect(await heldMs).toBeGreaterThan(300);
      expect(reasons).toEqual(["this node has caught up"]);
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

  test(
    "a node has not caught up while it has the leader's snapshot, but not the entries after it",
    pinned("raft"),
    () =>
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
          while (!kv.replica.isCaughtUp && !kv.raft.lag().isCurrent) await clock.sleep(0.1);
          expect(kv.lastApplied).toBeGreaterThanOrEqual(commitIndex);
          await heldMs;
          expect(reasons).toEqual(["this node has caught up"]);
        },
        { settings: { ...settings, maxRaftState: 10_000_000, maxHistoryBytes: 0 } },
      ),
  );

  test("a node that cannot catch up holds for 2 s", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      const { heldMs, reasons } = await start(cluster, follower);
      expect(await heldMs).toBeCloseTo(MAX_HOLD_MS, -2);
      expect(reasons).toEqual(["this node has not caught up within 2000 ms"]);
    }));

  test("a client with no other endpoint keeps a lease of 5 s through a long replay", () =>
    withFollowerDown(async ({ cluster, leader, follower }) => {
      const { clock } = cluster.runtime;
      const { id } = await servicesOf.get(cluster.node(leader)).leaseGrant({ id: 0, ttl: 5 }, callOf());
      // The last renewal is 2 s old when the node stops, and the node is down for most of a second.
      await clock.sleep(2800);
      const { heldMs } = await start(cluster, follower);
      vi.spyOn(cluster.node(follower).groupOf("kv").kv.replica, "isCurrent", "get").mockReturnValue(false);
      await heldMs;

      const ttls = [];
      const out = { send: ({ ttl }) => ttls.push(ttl) };
      const stream = servicesOf.get(cluster.node(follower)).leaseKeepAlive(out, callOf());
      for (let i = 0; i < 5; i++) {
        stream.onRequest({ id });
        await clock.sleep(2000);
      }
      expect(ttls).toEqual([5, 5, 5, 5, 5]);
    }));

  test("a stop ends the wait", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      const { heldMs } = await start(cluster, follower);
      await cluster.node(follower).close();
      expect(await heldMs).toBeLessThan(ELECTION_TIMEOUT_MS);
    }));
});

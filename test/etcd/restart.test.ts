// For how long a whole node holds gRPC clients after its start. test/etcd/wire/holding.test.ts shows how it holds them.

import { describe, expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { kvOf, withNodes } from "../harness/sim/node-story.js";

const ELECTION_TIMEOUT_MS = 500;

/** Starts a node. `heldMs` is undefined if its port holds nothing, and otherwise resolves at the release. */
async function start(cluster, id, settings = {}) {
  const { clock } = cluster.runtime;
  const port = {};
  const etcd = socketlessEtcd((_, { holdGrpcUntil }) => {
    const openedAt = clock.now();
    port.heldMs = holdGrpcUntil?.then(() => clock.now() - openedAt);
  });
  const begun = clock.now();
  await cluster.start(id, { ...etcd, ...settings });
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

  test("a new cluster holds nothing", () =>
    withNodes(
      async (cluster) => {
        const ports = await Promise.all(cluster.ids.map((id) => start(cluster, id)));
        expect(ports.map(({ heldMs }) => heldMs)).toEqual([undefined, undefined, undefined]);
      },
      { settings },
    ));

  test("a cluster of one holds nothing", () =>
    withNodes(
      async (cluster) => {
        await start(cluster, 1);
        await cluster.node(1).clerk.put("k", "v");
        await cluster.node(1).close();
        cluster.crash(1);
        expect((await start(cluster, 1)).heldMs).toBeUndefined();
      },
      { settings, nodes: 1 },
    ));

  test("a restarted node holds until it has caught up, also under load, and its start does not wait", () =>
    withFollowerDown(async ({ cluster, clerk, leader, follower }) => {
      const { commitIndex } = kvOf(cluster, leader);
      let isLoaded = true;
      const callers = Array.from({ length: 8 }, async () => {
        while (isLoaded) await clerk.put("busy", "v");
      });
      cluster.isolate(follower);
      const { heldMs, startMs } = await start(cluster, follower);
      await cluster.runtime.clock.sleep(1000);
      cluster.rejoin(follower);

      expect(await heldMs).toBeGreaterThan(1000);
      expect(await heldMs).toBeLessThan(6 * ELECTION_TIMEOUT_MS);
      expect(kvOf(cluster, follower).appliedIndex).toBeGreaterThanOrEqual(commitIndex);
      expect(startMs).toBeLessThan(100);
      isLoaded = false;
      await Promise.all(callers);
    }));

  test("a node that finds no leader holds for six election timeouts", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      cluster.isolate(follower);
      expect(await (await start(cluster, follower)).heldMs).toBeCloseTo(6 * ELECTION_TIMEOUT_MS, -2);
    }));

  test("a node that has a leader but cannot catch up holds for 15 s", () =>
    withFollowerDown(async ({ cluster, follower }) => {
      const { heldMs } = await start(cluster, follower);
      vi.spyOn(cluster.node(follower).groupOf("kv").kv, "isCurrent", "get").mockReturnValue(false);
      expect(await heldMs).toBeCloseTo(15_000, -2);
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

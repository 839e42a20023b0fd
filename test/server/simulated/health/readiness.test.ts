// @module-tag slow

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { notReady } from "../../../../server/protocol/status.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { seedsOf } from "../../../harness/runner/depth.js";
import { describeVariants } from "../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../harness/sim/node-story.js";

test("a client that knows only some nodes asks the others too", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    await cluster.connect().clerk.put("k", "v");
    cluster.crash(3);
    const { canStop, reasons } = await cluster.connect({ nodes: cluster.addresses.slice(0, 2) }).canStop(1);
    expect(canStop).toBe(false);
    expect(reasons).toContainEqual(expect.stringMatching(/^node 3: .*ECONNREFUSED/));
  }));

test("a closing node replies to its pending watches at once", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const { clock } = cluster.runtime;
    const { clerk } = cluster.connect();
    const next = clerk.watch("k")[Symbol.asyncIterator]().next();
    await clerk.put("other", "v");
    await clock.sleep(100);
    const begun = clock.now();
    await (await cluster.leader()).close();
    await clerk.put("k", "v");
    expect((await next).value).toMatchObject({ revision: 2 });
    expect(clock.now() - begun).toBeLessThan(500);
  }));

test("a client that names one node by id gets the status of that node alone", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const client = cluster.connect({ nodes: cluster.addresses.slice(1, 2) });
    await client.clerk.put("k", "v");
    expect((await client.status()).map(({ status }) => status?.id)).toEqual([2]);
    expect(client.nodes).toEqual([2]);
  }));

test.each(seedsOf(3))("a command reaches a node that has just restarted (seed %i)", (seed) =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const client = cluster.connect();
      await client.clerk.put("k", "v");
      cluster.crash(2);
      // These calls make the client and the forwarding nodes back off.
      for (let i = 0; i < 10; i++) await Promise.all([client.status(), cluster.runtime.clock.sleep(100)]);
      await cluster.start(2);
      expect(await client.snapshot(2)).toMatchObject({ id: 2 });
    },
    { seed },
  ),
);

const BEHIND = "group kv has not caught up with its leader";

const untilReady = (cluster: NodeCluster) =>
  cluster.until(() => cluster.running.every((node) => notReady(node.status()).length === 0));

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a node that is still copying data is not ready, and no other node can be stopped", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        await client.clerk.put("first", "x");
        const leader = (await cluster.leader()).id;
        const [slow, other] = cluster.ids.filter((id) => id !== leader) as [number, number];
        await untilReady(cluster);
        expect(await client.canStop(slow)).toEqual({ canStop: true, reasons: [] });
        cluster.crash(slow);
        expect(await client.canStop(other)).toMatchObject({ canStop: false });
        for (let i = 0; i < 100; i++) await client.clerk.put(`key/${i}`, "v".repeat(100_000));
        for (const from of [leader, other]) cluster.cluster.link(from - 1, slow - 1).mostBytesPerMs = 1000;
        const node = await cluster.start(slow);
        await cluster.runtime.clock.sleep(3000);
        expect(kvOf(cluster, slow).store!.keys).toBeLessThan(101);
        expect(notReady(node.status())).toEqual([BEHIND]);
        expect(await client.canStop(other)).toEqual({
          canStop: false,
          reasons: [
            "group kv needs 2 caught-up nodes, and would keep 1",
            "group users needs 2 caught-up nodes, and would keep 1",
            `node ${slow}: ${BEHIND}`,
          ],
        });
        await cluster.until(() => notReady(node.status()).length === 0);
        expect(kvOf(cluster, slow).store!.keys).toBe(101);
        expect(await client.canStop(other)).toMatchObject({ canStop: true });
        await expect(client.canStop(9)).rejects.toMatchObject({ code: "CONFIG" });
      },
      { settings: { engine, electionTimeout: 1500 } },
    ));

  test("after a restart of all nodes none is ready before it has replayed its log", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        for (let i = 0; i < 20; i++) await clerk.put(`key/${i}`, "v");
        for (const id of cluster.ids) cluster.crash(id);
        await cluster.startAll();
        for (let ready = 0; ready < 3; await cluster.runtime.clock.sleep(0.2)) {
          const ids = cluster.ids.filter((id) => kvOf(cluster, id).isCaughtUp);
          for (const id of ids) expect(kvOf(cluster, id).store!.keys).toBe(20);
          ready = ids.length;
        }
      },
      { settings: { engine } },
    ));

  test("followers that keep up with constant writes stay ready", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        await untilReady(cluster);
        const until = cluster.runtime.clock.now() + 4000;
        const write = async (): Promise<void> => {
          while (cluster.runtime.clock.now() < until) {
            await client.clerk.put("k", "v");
            expect(cluster.running.flatMap((node) => notReady(node.status()))).toEqual([]);
          }
        };
        const [verdict] = await Promise.all([client.canStop(1), write(), write()]);
        expect(verdict.canStop).toBe(true);
      },
      { settings: { engine }, conditions: { delayMs: [2, 10] } },
    ));
});

describeVariants(ENGINE_NAMES)("a rolling restart of %s", (engine) => {
  test.each([500, 2000])("waits out no reconnect backoff if each node is down for %i ms", (downMs) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clock } = cluster.runtime;
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await clock.sleep(1500);
        const write = async (): Promise<void> => {
          for (let i = 0; i < 5; i++) await clerk.put("k", "v", { timeoutMs: 250 });
        };
        const restart = async (id: number): Promise<void> => {
          await cluster.node(id).close();
          cluster.crash(id);
          await clock.sleep(downMs);
          await cluster.start(id);
          const startedAtMs = clock.now();
          await cluster.until(() => notReady(cluster.node(id).status()).length === 0);
          expect(clock.now() - startedAtMs).toBeLessThanOrEqual(400);
        };
        for (let round = 0; round < 9; round++) await Promise.all([write(), restart(3 - (round % 3))]);
      },
      { conditions: { delayMs: [0.2, 1] }, disk: { syncMs: [1, 3] }, settings: { engine } },
    ),
  );
});

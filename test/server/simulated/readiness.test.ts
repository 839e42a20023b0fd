import { expect, test } from "vitest";

import { withNodes } from "../../harness/sim/node-story.js";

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

test.each([1, 2, 3])("a command reaches a node that has just restarted (seed %i)", (seed) =>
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

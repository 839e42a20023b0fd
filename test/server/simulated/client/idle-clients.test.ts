// @module-tag slow

import { expect, test } from "vitest";

import { connect } from "../../../../server/index.js";
import { socketsOf } from "../../../../sim/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { nodeStory } from "../../../harness/sim/node-story.js";

/**
 * Connects a client that has been idle for a while. `busyNodes` lets a minute pass, and returns the nodes that it has
 * talked to often.
 */
async function idleClient(cluster: NodeCluster) {
  const { runtime, secret, addresses } = cluster;
  const real = socketsOf(cluster.cluster.client(9));
  const counts = { dials: 0, writes: new Map<string, number>() };
  const dial = (options) => {
    const socket = real.connect(options);
    const write = socket.write.bind(socket);
    counts.dials++;
    socket.write = (...args) => {
      counts.writes.set(options.host, (counts.writes.get(options.host) ?? 0) + 1);
      return write(...args);
    };
    return socket;
  };
  const client = connect({ nodes: addresses, secret, runtime, sockets: { ...real, connect: dial } });
  await client.clerk.put("k", "b");
  await runtime.clock.sleep(20_000);
  const busyNodes = async (): Promise<number[]> => {
    counts.writes.clear();
    await runtime.clock.sleep(60_000);
    return cluster.ids.filter((id) => (counts.writes.get(cluster.addressOf(id).host) ?? 0) > 3);
  };
  return { client, counts, busyNodes };
}

test(
  "an idle client keeps one connection busy and the others open, and with a watch it is the one to the leader",
  nodeStory(async (cluster, leader) => {
    const { client, counts, busyNodes } = await idleClient(cluster);
    expect(await busyNodes()).toHaveLength(1);
    const event = client.clerk.watch("k")[Symbol.asyncIterator]().next();
    await cluster.runtime.clock.sleep(20_000);
    expect(await busyNodes()).toEqual([leader]);
    await client.clerk.put("k", "c", { timeoutMs: 100 });
    expect((await event).value.changes).toHaveLength(1);
    expect(counts.dials).toBe(3);
  }),
);

test.each([1, 2, 3])("an idle client goes on after node %i has lost its power", (id) =>
  nodeStory(async (cluster) => {
    const { client } = await idleClient(cluster);
    cluster.crash(id, true);
    await cluster.runtime.clock.sleep(2000);
    await client.clerk.append("k", "c", { timeoutMs: 1500 });
    expect(await client.clerk.get("k")).toBe("bc");
  })(),
);

test(
  "an idle client leaves a node that is cut off from the others, which would not hear of new members",
  nodeStory(async (cluster) => {
    const { busyNodes } = await idleClient(cluster);
    const [polled] = await busyNodes();
    cluster.isolate(polled);
    await cluster.runtime.clock.sleep(15_000);
    expect(await busyNodes()).toEqual([expect.toBeOneOf(cluster.ids.filter((id) => id !== polled))]);
  }),
);

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { connect } from "../../server/index.js";
import { FrameKind } from "../../transport/frames.js";
import { TestNodes } from "../harness/process/nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { until, World } from "../transport/world.js";
import { frame, intrude, MB } from "./clients.shared.js";

const LIMIT = { timeoutMs: 10_000 };
const MBIT = 125;

describe("a client cannot crash the cluster with what it writes", () => {
  test.each(ENGINE_NAMES)("%s", async (engine) => {
    const limits = { maxValueBytes: 100_000, maxStateBytes: 500_000 };
    const nodes = await TestNodes.start(3, { engine, ...limits });
    await using client = connect({ nodes: nodes.addresses });
    const { clerk } = client;
    const growing = async (): Promise<void> => {
      for (;;) await clerk.append("log", "x".repeat(20_000), LIMIT);
    };
    await expect(growing()).rejects.toMatchObject({ code: "VALUE_TOO_LARGE", maybeApplied: false });
    const filling = async (): Promise<void> => {
      for (let i = 0; ; i++) await clerk.put(`k${i}`, "x".repeat(20_000), LIMIT);
    };
    await expect(filling()).rejects.toMatchObject({ code: "STORE_FULL", maybeApplied: false });
    // All nodes restart, and the store has free capacity again.
    await Promise.all([1, 2, 3].map((id) => nodes.stop(id)));
    await Promise.all([1, 2, 3].map((id) => nodes.start(id)));
    expect(await clerk.get("log", LIMIT)).toHaveLength(100_000);
    await clerk.delete("log", LIMIT);
    await clerk.put("later", "x".repeat(20_000), LIMIT);
  });
});

describe("clients cannot fill a node's memory", () => {
  test("with partial frames: the client that has held the most for longest is disconnected, and peers never are", async () => {
    await using world = new World();
    const limits = { maxQueuedBytes: 17 * MB, maxBufferedBytes: 32 * MB };
    const server = await world.listen({ limits });
    const node = world.connect(server.address.port, { as: { nodeId: "n2" } });
    const client = world.connect(server.address.port);
    await Promise.all([node.ready(), client.ready()]);
    const held = (): number => server.connections().reduce((sum, { queuedBytes }) => sum + queuedBytes, 0);
    const part = frame(FrameKind.request, Buffer.alloc(4 * MB), 8 * MB);
    const slowNode = await intrude(server.address.port, frame(FrameKind.request, Buffer.alloc(9 * MB), 16 * MB), "n3");
    await until(() => held() >= 9 * MB, "it has sent its part, and status shows it");
    const hogs = [await intrude(server.address.port, part)];
    await until(() => held() >= 13 * MB, "so has the first client");
    for (let i = 0; i < 19; i++) hogs.push(await intrude(server.address.port, part));
    await until(() => hogs.filter(({ isClosed }) => isClosed).length >= 10, "some are cut off");
    expect(hogs[0]?.isClosed).toBe(true);
    expect(slowNode.isClosed).toBe(false);
    expect(held()).toBeLessThanOrEqual(limits.maxBufferedBytes);
    expect(await node.call("Test.Echo", 1)).toEqual({ args: 1 });
    expect(await client.call("Test.Echo", "x".repeat(MB))).toEqual({ args: "x".repeat(MB) });
    expect([node, client].map((end) => end.state().error)).toEqual([null, null]);
  });

  test("many large values are all written under memory pressure", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        await cluster.leader();
        const clients = Array.from({ length: 12 }, () => cluster.connect().clerk);
        await Promise.all(clients.map((clerk, i) => clerk.put(`k${i}`, `${i}`.padEnd(MB))));
        for (const [i, clerk] of clients.entries()) expect((await clerk.get(`k${i}`)).trimEnd()).toBe(`${i}`);
      },
      {
        settings: {
          limits: {
            maxFrameBytes: 3 * MB,
            maxClientFrameBytes: 2 * MB,
            maxQueuedBytes: 3 * MB,
            maxBufferedBytes: 4 * MB,
          },
        },
        conditions: { bytesPerMs: 1000 * MBIT },
      },
    ));
});

describe("a stalled frame is dropped with its connection", () => {
  test("but a large value may take its time over a slow link", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      for (const { host } of cluster.cluster.machines) {
        cluster.cluster.client(0).linkTo(host).mostBytesPerMs = 10 * MBIT;
      }
      await clerk.put("k", "".padEnd(8 * MB), { timeoutMs: 60_000 });
      expect(await clerk.get("k")).toHaveLength(8 * MB);
    }));
});

import { connect as connectSocket } from "node:net";

import { describe, expect, test } from "vitest";

import { decode, DecodeError } from "../../runtime/index.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import { connect } from "../../server/index.js";
import { type Process, simulate, startCluster } from "../../sim/index.js";
import { FrameKind } from "../../transport/framing/frames.js";
import { encodeHello } from "../../transport/handshake.js";
import { listen } from "../../transport/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { SEED } from "../harness/runner/depth.js";
import { withNodes } from "../harness/sim/node-story.js";
import { CLUSTER, LogBook, serverOf, until, World } from "../transport/world.js";

const MB = 1 << 20;

/** Encodes a frame. If `length` exceeds the length of the body, the frame is incomplete. */
function frame(kind: number, body: Uint8Array, length = body.length): Buffer {
  const head = Buffer.alloc(9);
  head.writeUInt32BE(length + 5);
  head[4] = kind;
  return Buffer.concat([head, body]);
}

/** The hello frame of a client or a node in a cluster without a secret. */
function introduction(nodeId = ""): Buffer {
  const role = nodeId === "" ? "client" : "peer";
  const names = { clusterId: CLUSTER, role, name: nodeId, expectNodeId: "", proving: "none" } as const;
  const hello = encodeHello({ ...names, maxFrameBytes: 17 * MB, nonce: new Uint8Array(32), engine: "raft" });
  return Buffer.concat([frame(FrameKind.hello, hello), frame(FrameKind.proof, new Uint8Array(0))]);
}

/** An admitted client or node that can send arbitrary bytes. */
async function intrude(
  port: number,
  bytes: Buffer,
  nodeId?: string,
): Promise<{ isClosed: boolean; write(more: Buffer): void }> {
  const socket = connectSocket(port, "127.0.0.1");
  const state = { isClosed: false, write: (more: Buffer) => void socket.write(more) };
  socket.on("error", () => {});
  socket.on("close", () => (state.isClosed = true));
  socket.write(Buffer.concat([introduction(nodeId), bytes]));
  socket.resume();
  await new Promise<void>((resolve) => void socket.once("data", () => resolve()));
  return state;
}

const request = (route: string, args: Uint8Array): Buffer => {
  const name = Buffer.from(route);
  return frame(FrameKind.request, Buffer.concat([Buffer.of(0, name.length), name, args]));
};

describe("a request costs no more than a small multiple of its size", () => {
  /** Nested arrays, each of which declares the rest of the message as its length: 240 MB in total. */
  const nested = Buffer.alloc(MB, 0xc0);
  for (let level = 0; level < 30; level++) {
    nested[level * 5] = 0xdd;
    nested.writeUInt32BE(nested.length - 5 * (level + 1) - 1, level * 5 + 1);
  }

  test("a request to an unknown service is not decoded", async () => {
    await using world = new World();
    const log = new LogBook();
    const { address } = await world.listen({ logger: log });
    const outsider = await intrude(address.port, request("Tset.Echo", nested));
    outsider.write(request("Tset.Echo", Buffer.of(0xc1)));
    const client = world.connect(address.port);
    await client.call("Test.Echo", 1);
    expect(outsider.isClosed).toBe(false);
    expect(log.lines.filter((line) => line.startsWith("warn"))).toEqual([]);
  });

  test("a message that declares a huge length allocates no memory for it", async () => {
    for (const maxValues of [65_536, Infinity]) {
      const before = process.memoryUsage().heapUsed;
      expect(() => decode(nested, maxValues)).toThrow(DecodeError);
      expect(process.memoryUsage().heapUsed - before).toBeLessThan(20 * MB);
    }
    await using world = new World();
    const { address } = await world.listen();
    const attacker = await intrude(address.port, request("Test.Echo", nested));
    await until(() => attacker.isClosed, "the node hangs up");
    expect(await world.connect(address.port).call("Test.Echo", 1)).toEqual({ args: 1 });
  });
});

describe("a stalled frame is dropped with its connection", () => {
  /**
   * Sends part of a frame at once, and then a few bytes every second. Returns how long the server keeps the connection.
   */
  const drip = (most: number, perSecond: number): Promise<number> =>
    simulate({ seed: SEED, limitMs: 600_000 }, async (world) => {
      const machines: Process[] = [];
      startCluster(world, { servers: 2, run: (process) => void (machines[process.me] = process) });
      const [{ sockets }, caller] = machines as [Process, Process];
      const at = { host: "s0", port: 7000 };
      await listen({
        ...at,
        runtime: machines[0]!,
        sockets,
        clusterId: CLUSTER,
        nodeId: "n1",
        allowUnauthenticated: true,
        server: serverOf({ Echo: (args: unknown) => ({ args }) }),
      });
      const socket = caller.sockets.connect(at);
      const state = { isClosed: false };
      socket.once("close", () => (state.isClosed = true));
      socket.on("data", () => {});
      await new Promise<void>((resolve) => void socket.once("connect", resolve));
      socket.write(Buffer.concat([introduction(), frame(FrameKind.request, Buffer.alloc(most), 8 * MB)]));
      const begun = world.clock.now();
      while (!state.isClosed) {
        await world.clock.sleep(1000);
        if (!state.isClosed) socket.write(Buffer.alloc(perSecond));
      }
      return world.clock.now() - begun;
    });

  test.each([
    ["a byte a second after most of it", 4 * MB, 1, 10_000],
    ["8 KB a second from the start", 0, 8000, 5000],
  ])("%s", async (_name, most, perSecond, timeoutMs) => {
    const tookMs = await drip(most, perSecond);
    expect(tookMs).toBeGreaterThanOrEqual(timeoutMs);
    expect(tookMs).toBeLessThan(timeoutMs + 3000);
  });

  test("but a large value may take its time over a slow link", { tags: "slow" }, () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      for (const { host } of cluster.cluster.machines) {
        cluster.cluster.client(0).linkTo(host).mostBytesPerMs = 10 * MBIT;
      }
      await clerk.put("k", "".padEnd(8 * MB), { timeoutMs: 60_000 });
      expect(await clerk.get("k")).toHaveLength(8 * MB);
    }),
  );
});

const LIMIT = { timeoutMs: 10_000 };
const MBIT = 125;

describe("a client cannot crash the cluster with what it writes", { tags: "slow" }, () => {
  test.each(ENGINE_NAMES)("%s", async (engine) => {
    const limits = { maxValueBytes: 100_000, maxStateBytes: 500_000 };
    const nodes = await TestNodes.start(3, { engine, ...limits });
    await using client = connect({ nodes: nodes.addresses, runtime: stallFreeRuntime() });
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

describe("clients cannot fill a node's memory", { tags: "slow" }, () => {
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

// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Socket } from "../../runtime/index.js";
import { simulate, socketsOf, startCluster, type Cluster, type Process, type SimRuntime } from "../../sim/internal.js";
import { connectTo, listen, type ConnectOptions, type NodeEnd, type TcpEnd } from "../../transport/index.js";
import { Channel } from "../../transport/framing/channel.js";
import { FrameKind } from "../../transport/framing/frames.js";
import { SEED } from "../harness/runner/depth.js";
import { CLUSTER, LogBook, serverOf } from "./world.js";

// The transport as it is, over simulated TCP. Machine 0 serves, machine 1 calls.

const PORT = 7000;
const SECRET = "sixteen bytes or more";

class SimWorld {
  readonly runtime: SimRuntime;
  readonly cluster: Cluster;
  readonly processes: Process[] = [];

  constructor(runtime: SimRuntime) {
    this.runtime = runtime;
    this.cluster = startCluster(runtime, { servers: 2, run: (process) => void (this.processes[process.me] = process) });
  }

  now(): number {
    return this.runtime.clock.now();
  }

  sleep(ms: number): Promise<void> {
    return this.runtime.clock.sleep(ms);
  }

  async serve(): Promise<void> {
    const process = this.processes[0]!;
    const { sockets, clock } = process;
    const Slow = async (args: unknown): Promise<object> => (await clock.sleep(100), { args });
    await listen({
      runtime: process,
      sockets,
      clusterId: CLUSTER,
      nodeId: "n0",
      secret: SECRET,
      host: "s0",
      port: PORT,
      server: serverOf({ Echo: (args: unknown) => ({ args }), Size: (args: string) => ({ size: args.length }), Slow }),
    });
  }

  connect(options: Partial<ConnectOptions> = {}): NodeEnd {
    const process = this.processes[1]!;
    const to = { host: "s0", port: PORT, as: "client", clusterId: CLUSTER, secret: SECRET } as const;
    return connectTo({ runtime: process, sockets: process.sockets, ...to, ...options });
  }

  /** In bytes a millisecond, both ways. */
  set speed(bytesPerMs: number) {
    for (const link of this.links) link.mostBytesPerMs = bytesPerMs;
  }

  get links() {
    return [this.cluster.link(0, 1), this.cluster.link(1, 0)];
  }

  cut(): void {
    for (const link of this.links) link.cut();
  }

  heal(): void {
    for (const link of this.links) link.heal();
  }

  async timed<T>(act: () => Promise<T>): Promise<{ value: T; ms: number }> {
    const begun = this.now();
    const value = await act();
    return { value, ms: this.now() - begun };
  }
}

type Tell = (world: SimWorld, end: TcpEnd) => Promise<void>;

/** Both have begun, and are connected. Resolves to the hash of the run. */
function run(seed: number, tell: Tell): Promise<string> {
  return simulate({ seed, limitMs: 600_000 }, async (runtime) => {
    const world = new SimWorld(runtime);
    await world.serve();
    const end = world.connect();
    await end.ready();
    await tell(world, end);
    return runtime.trace.hash();
  });
}

const story = async (tell: Tell): Promise<void> => void (await run(1, tell));

/** Opens a bare socket to a new listener. `accepted` resolves to the server's end. */
function connectRaw(client: Process, server: Process): { socket: Socket; accepted: Promise<Socket> } {
  const listener = server.sockets.makeListener();
  const accepted = new Promise<Socket>((resolve) => void listener.on("connection", resolve));
  listener.listen({ host: "s0", port: PORT }, () => {});
  return { socket: client.sockets.connect({ host: "s0", port: PORT }), accepted };
}

describe("the transport over simulated TCP", () => {
  test("a late first ping does not inflate the round-trip time", () =>
    story(async (world, end) => {
      const idle = await world.timed(() => end.call("Test.Echo", 0));
      world.cut();
      await world.sleep(1300);
      world.heal();
      while (end.state().lastPingMs === 0) await world.sleep(10);
      expect(end.state().lastPingMs).toBeGreaterThan(100);
      expect(end.state().roundTripMs).toBeLessThan(idle.ms + 10);
    }));

  test("replies to calls of any size, deterministically for a seed", async () => {
    const tell: Tell = async (_, end) => {
      expect(await end.call("Test.Echo", { a: 1 })).toEqual({ args: { a: 1 } });
      const large = "x".repeat(3_000_000);
      expect(await end.call("Test.Size", large)).toEqual({ size: large.length });
      expect(await end.call("Test.Echo", large)).toEqual({ args: large });
    };
    const one = await run(1, tell);
    const again = await run(1, tell);
    const other = await run(2, tell);
    expect(again).toBe(one);
    expect(other).not.toBe(one);
  });

  test("a dormant connection finds a cut link within a ping interval of its next call, and by itself in the end", async () => {
    const cutWhileDormant = async (world: SimWorld, end: TcpEnd): Promise<void> => {
      await world.sleep(7000);
      world.cut();
      await world.sleep(10_000);
      expect(end.state()).toMatchObject({ status: "ready", missedPings: 0 });
    };
    await story(async (world, end) => {
      await cutWhileDormant(world, end);
      void end.call("Test.Echo", {});
      await world.sleep(1001);
      expect(end.state().missedPings).toBe(1);
    });
    await story(async (world, end) => {
      await cutWhileDormant(world, end);
      await world.sleep(15_000);
      expect(end.state().error?.message).toMatch(/silent/);
    });
  });

  test("refuses a caller without the secret, and connects to a server that starts late", () =>
    simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
      const world = new SimWorld(runtime);
      const logger = new LogBook();
      const end = world.connect({ logger });
      const intruder = world.connect({ secret: "sixteen other bytes" });
      expect(await end.call("Test.Echo", 1)).toBeNull();
      expect(logger.lines.join()).toContain("cannot connect: connect ECONNREFUSED s0:7000");
      await world.serve();
      await end.ready();
      expect(await end.call("Test.Echo", 1)).toEqual({ args: 1 });
      await expect(intruder.ready()).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
    }));
});

describe("a server", () => {
  const options = (world: SimWorld) => ({
    runtime: world.processes[0]!,
    sockets: world.processes[0]!.sockets,
    clusterId: CLUSTER,
    secret: SECRET,
    nodeId: "n1",
    host: "s0",
    server: serverOf({ Echo: (args: unknown) => ({ args }) }),
  });

  test("cannot bind a port in use, and gets a free one for port 0", () =>
    story(async (world) => {
      const refused = { code: "LISTEN_FAILED", message: expect.stringContaining("another process uses it") as string };
      await expect(listen({ ...options(world), port: PORT })).rejects.toMatchObject(refused);
      const { address } = await listen(options(world));
      const end = world.connect({ port: address.port });
      expect(await end.call("Test.Echo", 1)).toEqual({ args: 1 });
    }));

  test("closes connections beyond its limit, and completes open requests at shutdown", () =>
    story(async (world) => {
      const server = await listen({ ...options(world), limits: { maxConnections: 1, maxClientConnections: 1 } });
      const { port } = server.address;
      const first = world.connect({ port });
      await first.ready();
      const second = world.connect({ port });
      await expect(second.ready({ timeoutMs: 2000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      const call = first.call("Test.Echo", 1);
      await world.sleep(3);
      await server.close();
      expect(await call).toEqual({ args: 1 });
      await second.close();
      expect(await first.call("Test.Echo", 1)).toBeNull();
    }));
});

describe("a slow link", () => {
  /** Connects over a link of 17 KB/s, between kernels with small buffers. */
  async function thinnest(world: SimWorld): Promise<TcpEnd> {
    for (const { host } of world.cluster.machines) host.sendBufferBytes = 16 << 10;
    const end = world.connect({ limits: { rpcTimeoutMs: 300_000 } });
    await end.ready();
    world.speed = 17;
    return end;
  }

  test("of 17 KB/s carries a large request and its large reply", () =>
    story(async (world) => {
      const large = "x".repeat(1_000_000);
      const end = await thinnest(world);
      const { value, ms } = await world.timed(() => end.call("Test.Echo", large));
      expect(value).toEqual({ args: large });
      expect(ms).toBeLessThan((2.05 * large.length) / 17);
    }));

  test("of 16 KB/s carries a large request, although the headers of its packets take a share", () =>
    story(async (world) => {
      const end = await thinnest(world);
      world.speed = (16 * 1448) / 1514;
      const large = "x".repeat(1_000_000);
      expect(await end.call("Test.Echo", large)).toEqual({ args: large });
    }));

  test("does not delay giving up on a server that falls silent during a large request", () =>
    story(async (world) => {
      const end = await thinnest(world);
      const call = end.call("Test.Size", "x".repeat(1_000_000));
      await world.sleep(8000);
      world.cut();
      const { value, ms } = await world.timed(() => call);
      expect(value).toBeNull();
      expect(ms).toBeLessThanOrEqual(6000);
    }));

  test("ends a call whose request no longer arrives, although the server can still send", () =>
    story(async (world) => {
      const end = await thinnest(world);
      const call = end.call("Test.Size", "x".repeat(1_000_000));
      await world.sleep(8000);
      world.cluster.link(1, 0).cut();
      const { value, ms } = await world.timed(() => call);
      expect(value).toBeNull();
      expect(ms).toBeLessThanOrEqual(7000);
    }));

  test("does not save a caller that pings but never reads", () =>
    simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
      const world = new SimWorld(runtime);
      const [server, client] = world.processes as [Process, Process];
      const { socket, accepted } = connectRaw(client, server);
      const ignore = { onFrame() {}, onClose() {} };
      new Channel(socket, ignore, client, 1 << 24, true).watch(600_000, 1000);
      socket.pause();

      const served = await accepted;
      const { value: error, ms } = await world.timed(
        () =>
          new Promise((onClose) => {
            const channel = new Channel(served, { ...ignore, onClose }, server, 1 << 24, true);
            channel.watch(5000, null);
            channel.send(FrameKind.reply, 1, null, new Uint8Array(8 << 20));
          }),
      );
      expect(error.message).toMatch(/took no data/);
      expect(ms).toBeGreaterThan(5000);
      expect(ms).toBeLessThan(25_000);
    }));

  test("delays each byte, and small requests overtake large ones", () =>
    story(async (world, end) => {
      world.speed = 1000;
      const large = world.timed(() => end.call("Test.Size", "x".repeat(2_000_000)));
      await world.sleep(500);
      expect((await world.timed(() => end.call("Test.Echo", 1))).ms).toBeLessThan(20);
      const { value, ms } = await large;
      expect(value).toEqual({ size: 2_000_000 });
      expect(ms).toBeGreaterThan(2000);
      expect(ms).toBeLessThan(2100);
    }));

  test("applies backpressure when the buffers are full, until the other side reads", () =>
    simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
      const world = new SimWorld(runtime);
      const [server, client] = world.processes as [Process, Process];
      const { socket, accepted } = connectRaw(client, server);
      const reader = await accepted;
      reader.pause();
      const received: Uint8Array[] = [];
      reader.on("data", (chunk) => void received.push(chunk));
      let drained = 0;
      socket.on("drain", () => void drained++);
      await world.sleep(10);
      const bytes = Buffer.alloc(5 << 20).map((_, i) => i * 7 + (i >> 9)) as Buffer;
      for (let at = 0; at < bytes.length; at += 100_000) socket.write(bytes.subarray(at, at + 100_000));
      await world.sleep(1000);
      // One buffer at each side is full.
      expect({ drained, needs: socket.writableNeedDrain, left: socket.writableLength }).toEqual({
        drained: 0,
        needs: true,
        left: 3 << 20,
      });
      expect(received).toEqual([]);
      reader.resume();
      await world.sleep(1000);
      expect({ drained, left: socket.writableLength }).toEqual({ drained: 1, left: 0 });
      expect(Buffer.concat(received).equals(bytes)).toBe(true);
      const ended = new Promise<void>((resolve) => void reader.once("end", resolve));
      socket.end();
      await ended;
    }));
});

test("timers still fire in a process that always has data to read", () =>
  simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
    const MB = 1 << 20;
    const writers = 4;
    let reader: Process | undefined;
    const run = (process: Process): void => void (reader = process);
    // It needs 100 ms for a megabyte, and each link twice as long.
    const processor = { bytesPerMs: MB / 100 };
    const conditions = { bytesPerMs: MB / 200 };
    const cluster = startCluster(runtime, { servers: 1, run, conditions, processor });
    const { sockets, clock } = reader as Process;
    let longestMs = 0;
    const tick = (begunMs: number): void => {
      longestMs = Math.max(longestMs, clock.now() - begunMs);
      clock.setTimeout(tick.bind(null, clock.now()), 10);
    };
    tick(clock.now());
    const listener = sockets.makeListener();
    let left = writers * 4 * MB;
    const allRead = new Promise<void>((resolve) => {
      const read = (chunk: Uint8Array): void => {
        left -= chunk.length;
        if (left === 0) resolve();
      };
      listener.on("connection", (socket) => void socket.on("data", read));
    });
    listener.listen({ host: "s0", port: PORT }, () => {});
    await runtime.clock.sleep(1);
    for (let i = 0; i < writers; i++) {
      const socket = socketsOf(cluster.client(i)).connect({ host: "s0", port: PORT });
      socket.once("connect", () => void socket.write(Buffer.alloc(4 * MB)));
    }
    await allRead;
    // Each connection reads one full buffer before a timer can fire.
    expect(longestMs).toBeGreaterThan(100);
    expect(longestMs).toBeLessThan(100 * (writers + 1));
  }));

describe("a cut link", () => {
  test("delays data by TCP's retransmission backoff, and the connection survives", () =>
    story(async (world, end) => {
      const { node } = end.state();
      world.cut();
      const call = world.timed(() => end.call("Test.Echo", 1));
      await world.sleep(1000);
      world.heal();
      const { value, ms } = await call;
      expect(value).toEqual({ args: 1 });
      // Sent after 0, 200, 600 and 1400 ms.
      expect(ms).toBeGreaterThan(1400);
      expect(ms).toBeLessThan(1420);
      expect(end.state()).toMatchObject({ status: "ready", node });
    }));

  test.each([
    ["both ways", [0, 1]],
    ["for answers", [0]],
    ["for requests", [1]],
  ])("%s closes a connection that is idle for five seconds, and a new one follows", (_, ways) =>
    story(async (world, end) => {
      for (const way of ways) world.links[way]!.cut();
      const { value, ms } = await world.timed(() => end.call("Test.Echo", 1));
      expect(value).toBeNull();
      expect(ms).toBeGreaterThanOrEqual(4000);
      expect(ms).toBeLessThan(7000);
      await world.sleep(20_000);
      expect(end.state().status).not.toBe("ready");
      world.heal();
      await end.ready({ timeoutMs: 5000 });
      expect(await end.call("Test.Echo", 1)).toEqual({ args: 1 });
    }),
  );
});

describe("failure of the other side", () => {
  test("a process that dies resets its connections; a machine without power says nothing", () =>
    story(async (world, end) => {
      for (const power of [false, true]) {
        const call = world.timed(() => end.call("Test.Slow", 1));
        await world.sleep(50);
        world.cluster.machine(0).crash(power);
        const { value, ms } = await call;
        expect(value).toBeNull();
        if (power) {
          expect(ms).toBeGreaterThan(4000);
        } else {
          expect(ms).toBeLessThan(60);
        }
        world.cluster.machine(0).start();
        await world.serve();
        await end.ready();
        expect(await end.call("Test.Echo", 1)).toEqual({ args: 1 });
      }
    }));

  test("a rebooted machine does not know its old connections", () =>
    story(async (world, end) => {
      world.cluster.machine(0).crash(true);
      world.cluster.machine(0).start();
      const { value, ms } = await world.timed(() => end.call("Test.Echo", 1));
      expect(value).toBeNull();
      expect(ms).toBeLessThan(10);
    }));

  test("a paused process replies when it resumes", () =>
    story(async (world, end) => {
      world.cluster.machine(0).pause();
      const call = world.timed(() => end.call("Test.Echo", 1));
      await world.sleep(2000);
      world.cluster.machine(0).resume();
      const { value, ms } = await call;
      expect(value).toEqual({ args: 1 });
      expect(ms).toBeGreaterThan(2000);
      expect(ms).toBeLessThan(2010);
    }));

  test("the server drops the connection of a caller that dies", () =>
    story(async (world) => {
      const { sockets, clock } = world.processes[0]!;
      const server = await listen({
        runtime: world.processes[0]!,
        sockets,
        clusterId: CLUSTER,
        nodeId: "n1",
        host: "s0",
        port: PORT + 1,
        allowUnauthenticated: true,
        server: serverOf({}),
      });
      await world.connect({ port: PORT + 1, secret: undefined }).ready();
      expect(server.connections()).toHaveLength(1);
      world.cluster.machine(1).crash(false);
      await clock.sleep(10);
      expect(server.connections()).toEqual([]);
      await server.close();
    }));
});

describe("a process that was stalled", () => {
  const stall = async (world: SimWorld, machines: readonly number[], ms: number): Promise<void> => {
    for (const id of machines) world.cluster.machine(id).pause();
    await world.sleep(ms);
    for (const id of machines) world.cluster.machine(id).resume();
  };

  test("keeps its connections, wherever between two pings the stall begins", async () => {
    for (let beginMs = 1000; beginMs < 2500; beginMs += 100) {
      await story(async (world) => {
        const logger = new LogBook();
        await world.connect({ logger }).ready();
        await world.sleep(beginMs);
        await stall(world, [0, 1], 20_000);
        await world.sleep(10_000);
        expect(logger.lines, `a stall after ${beginMs} ms`).toEqual([]);
      });
    }
  });

  test("does not count the stall against a frame that is arriving", () =>
    story(async (world) => {
      const end = world.connect({ limits: { rpcTimeoutMs: 60_000 } });
      await end.ready();
      world.speed = 100;
      const call = end.call("Test.Size", "x".repeat(300_000));
      await world.sleep(1400);
      await stall(world, [0, 1], 30_000);
      expect(await call).toEqual({ size: 300_000 });
    }));

  test("still notices a silent peer, although it stalls again and again", () =>
    story(async (world, end) => {
      world.cut();
      let stalls = 0;
      for (; end.state().status === "ready" && stalls < 100; stalls++) {
        await stall(world, [1], 3000);
        await world.sleep(1);
      }
      // Each stall counts as one ping interval, and the idle limit is five of them.
      expect(stalls).toBeLessThanOrEqual(7);
    }));
});

test.each([
  { server: "is down", options: { port: PORT + 1 } },
  { server: "refuses", options: { clusterId: "other" } },
  { server: "loses every connection", options: {} },
])("skipping the backoff does not dial a server that $server in a tight loop", ({ options }) =>
  run(SEED, async (world) => {
    let failures = 0;
    const onChange = (): void => {
      if (end.state().status === "waiting") failures++;
    };
    const end = world.connect({ ...options, onChange });
    for (let ms = 0; ms < 10_000; ms += 10) {
      end.reconnect();
      end.skipBackoff();
      await world.sleep(10);
    }
    // Five backoffs are short. After them, each second has room for two backoffs and one skip.
    expect(failures).toBeLessThanOrEqual(35);
    expect(failures).toBeGreaterThanOrEqual(10);
  }),
);

import { describe, expect, test } from "vitest";

import { decode, DecodeError } from "../../runtime/index.js";
import { simulate, startCluster, type Process } from "../../sim/index.js";
import { FrameKind } from "../../transport/frames.js";
import { listen } from "../../transport/index.js";
import { CLUSTER, LogBook, serverOf, until, World } from "../transport/world.js";
import { frame, introduction, intrude, MB } from "./clients.shared.js";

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
  /** Sends part of a frame at once, and then a few bytes every second. Returns how long the server keeps the connection. */
  const drip = (most: number, perSecond: number): Promise<number> =>
    simulate({ seed: 1, limitMs: 600_000 }, async (world) => {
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
});

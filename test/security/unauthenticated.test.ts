import { connect } from "node:net";

import { describe, expect, test } from "vitest";

import { encode } from "../../runtime/index.js";
import type { NodeAddress } from "../../server/index.js";
import { simulate, socketsOf } from "../../sim/index.js";
import { FrameKind } from "../../transport/frames.js";
import { RateLimitedLogger, type Logger } from "../../transport/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { LogBook, speak, until, World } from "../transport/world.js";

const SECRET = "a secret of sixteen bytes or more";

describe("unauthenticated peers cannot lock clients out", () => {
  test("a handshake from another address survives a flood from one machine", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { host, port } = cluster.addresses[0] as NodeAddress;
        const open = (machine: number): { isClosed: boolean } => {
          const state = { isClosed: false };
          const socket = socketsOf(cluster.cluster.client(machine)).connect({ host, port });
          socket.once("close", () => (state.isClosed = true));
          socket.on("data", () => {});
          return state;
        };
        const slow = open(1000);
        await cluster.runtime.clock.sleep(10);
        for (let i = 0; i < 500; i++) open(1001);
        await cluster.runtime.clock.sleep(10);
        expect(slow.isClosed).toBe(false);
      },
      { nodes: 1 },
    ));
});

test("HTTP connections cannot use up the open files of a node", async () => {
  const nodes = await TestNodes.start(1, { httpPort: 0 });
  const { port } = nodes.node(1).httpAddress as { port: number };
  const sockets = Array.from({ length: 300 }, () => connect(port, "127.0.0.1").on("error", () => {}));
  const open = (): number => sockets.filter((socket) => !socket.closed && !socket.readableEnded).length;
  for (const socket of sockets) socket.resume();
  await until(() => open() <= 64, "all but 64 were closed");
  expect((await fetch(`http://127.0.0.1:${port}/healthz`)).status).toBe(200);
  for (const socket of sockets) socket.destroy();
});

describe("unauthenticated peers cannot fill a disk with log lines", () => {
  test("200 refusals in a second make eleven short lines", async () => {
    await using world = new World();
    const log = new LogBook();
    const server = await world.listen({ secret: SECRET, logger: log });
    const words = encode(["auth", "\u0007x".repeat(500)]);
    for (let i = 0; i < 10; i++) {
      await Promise.all(Array.from({ length: 20 }, () => speak(server.address.port, [FrameKind.refused, words])));
    }
    await until(() => log.lines.length >= 10, "the first ones are told");
    await server.close();
    const lines = log.lines.filter((line) => line.startsWith("warn"));
    expect(lines).toHaveLength(11);
    expect(lines.at(-1)).toContain("190 more times within a minute");
    // A line holds 100 characters from the peer, plus the node's own message.
    for (const line of lines) expect(line.length).toBeLessThan(200);
  });

  test("after a minute there are ten lines again", () =>
    simulate({ seed: 1 }, async ({ clock }) => {
      const log = new LogBook();
      const logger: Logger = new RateLimitedLogger(log, clock);
      for (let minute = 0; minute < 3; minute++) {
        for (let i = 0; i < 1000; i++) logger.warn({ i }, "somebody knocked");
        logger.warn({}, "something else");
        await clock.sleep(60_001);
      }
      expect(log.lines.filter((line) => line === "warn: somebody knocked")).toHaveLength(30);
      expect(log.lines.filter((line) => line.includes("990 more times"))).toHaveLength(3);
      expect(log.lines.filter((line) => line.includes("something else"))).toHaveLength(3);
    }));
});

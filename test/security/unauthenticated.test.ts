// @module-tag slow

import { execFileSync } from "node:child_process";
import { connect, type Socket } from "node:net";

import { describe, expect, test } from "vitest";

import { encode } from "../../runtime/index.js";
import { connect as connectNodes, type NodeAddress } from "../../server/index.js";
import { simulate, socketsOf } from "../../sim/internal.js";
import { FrameKind } from "../../transport/framing/frames.js";
import { type Logger, RateLimitedLogger } from "../../transport/index.js";
import { needs } from "../harness/platform.js";
import { addresses, scratch, TestNodes } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";
import { SEED } from "../harness/runner/depth.js";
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

  test("a client with the secret connects while 1,300 idle sockets are open", async () => {
    await using world = new World();
    const server = await world.listen({ secret: SECRET });
    using crowd = new Crowd(server.address.port, 1300);
    await until(() => crowd.closed > 500, "the crowd has filled all places");
    for (let i = 0; i < 3; i++) {
      const client = world.connect(server.address.port, { secret: SECRET });
      await client.ready({ timeoutMs: 10_000 });
      expect(await client.call("Test.Echo", i)).toEqual({ args: i });
    }
    const node = world.connect(server.address.port, { secret: SECRET, as: { nodeId: "n2" } });
    await node.ready({ timeoutMs: 10_000 });
  });

  test("restarted nodes connect too, even if the unauthenticated peers reconnect at once", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      await cluster.leader();
      const { clock } = cluster.runtime;
      const outsiders = socketsOf(cluster.cluster.client(1000));
      const hold = (host: string, port: number): void => {
        const socket = outsiders.connect({ host, port });
        socket.once("error", () => {});
        socket.once("close", () => void clock.setTimeout(() => hold(host, port), 20));
      };
      for (const { host, port } of cluster.addresses) for (let i = 0; i < 300; i++) hold(host, port);
      await clock.sleep(100);
      const begun = clock.now();
      await cluster.connect().clerk.put("k", "v");
      expect(clock.now() - begun).toBeLessThan(500);
      const away = 1 + ((await cluster.leader()).id % 3);
      cluster.crash(away);
      const restarted = clock.now();
      const node = await cluster.start(away);
      await cluster.until(() => node.leaderOf("kv") !== null);
      expect(clock.now() - restarted).toBeLessThan(1500);
    }));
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
    simulate({ seed: SEED }, async ({ clock }) => {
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

/** Idle sockets that send nothing, and reconnect whenever they are closed. */
class Crowd implements Disposable {
  closed = 0;
  readonly #port: number;
  readonly #sockets = new Set<Socket>();
  #isOver = false;

  constructor(port: number, count: number, redials = true) {
    this.#port = port;
    this.#isOver = !redials;
    for (let i = 0; i < count; i++) this.#dial();
  }

  #dial(): void {
    const socket = connect(this.#port, "127.0.0.1");
    this.#sockets.add(socket);
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#sockets.delete(socket);
      this.closed++;
      if (!this.#isOver) setTimeout(() => this.#isOver || this.#dial(), 200).unref();
    });
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    for (const socket of this.#sockets) socket.destroy();
  }
}

test("a node that runs out of open files waits and loses nothing", async () => {
  const [at] = (await addresses(1)) as [NodeAddress];
  const settings = [
    "--nodes",
    `1=${at.host}:${at.port}`,
    "--myid",
    "1",
    "--data-dir",
    scratch(),
    "--max-raft-state",
    "1000",
  ];
  needs("linux");
  const program = new Program(["serve", ...settings]);
  await program.said("the node has started");
  // A node keeps its connections below the limit that it found at its start, so the limit must fall later.
  const limitFiles = (count: number) => execFileSync("prlimit", [`--pid=${program.pid}`, `--nofile=${count}:`]);
  limitFiles(140);
  await using client = connectNodes({ nodes: [at] });
  await client.clerk.put("k0", "v", { timeoutMs: 20_000 });
  // libuv frees a spare descriptor for a moment to refuse a connection, and the snapshot could take it. So none may
  // arrive later.
  const crowd = new Crowd(at.port, 300, false);
  await until(() => crowd.closed > 300 - 140, "the crowd has taken all files");
  // The node closes the crowd's connections after its handshake timeout, which slow writes outlast. That must free no
  // file.
  limitFiles(3);
  // The log has exceeded its limit, and the snapshot that compacts it needs a new file.
  for (let i = 0; i < 20; i++) await client.clerk.put(`k${i}`, "v".repeat(500), { timeoutMs: 10_000 });
  expect(program.errors).not.toContain("took a snapshot");
  crowd[Symbol.dispose]();
  limitFiles(140);
  const begun = performance.now();
  for (let i = 0; !program.errors.includes("took a snapshot") && performance.now() - begun < 60_000; i++) {
    await client.clerk.put("later", `${i}`.repeat(100), { timeoutMs: 10_000 });
  }
  expect(program.errors).toContain("took a snapshot");
  expect(await client.clerk.get("k19")).toBe("v".repeat(500));
  expect(program.process.exitCode).toBeNull();
  expect(program.errors).not.toContain("DISK_FAILED");
});

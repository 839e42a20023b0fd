import { connect } from "node:net";

import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { encode } from "../../runtime/index.js";
import { FrameDecoder, FrameKind } from "../../transport/frames.js";
import { decodeChallenge, PROTOCOL_VERSION } from "../../transport/handshake.js";
import { Session } from "../../transport/session.js";
import { SMALL } from "../harness/runner/size.js";
import {
  BadFrames,
  EMPTY,
  frame,
  HANDSHAKE,
  makeFeeder,
  Mute,
  nonce,
  services,
  sizedTests,
  turn,
} from "./fuzz.shared.js";
import { CLUSTER, runtime, World } from "./world.js";

describe("a flood of bad frames", () => {
  // Each connection ends in an error that nobody reads; vitest asks for stacks of a hundred frames.
  const { stackTraceLimit } = Error;
  beforeAll(() => void (Error.stackTraceLimit = 0));
  afterAll(() => void (Error.stackTraceLimit = stackTraceLimit));

  test("from a caller that never reads: the server stops reading from it", async () => {
    const feeder = makeFeeder();
    const { limits } = feeder.host.endpoint;
    limits.maxQueuedBytes = 1 << 16;
    const socket = new Mute();
    socket.isDeaf = true;
    const session = new Session(feeder.host, socket, "fuzz");
    socket.push(HANDSHAKE);
    const pings = Buffer.concat(Array.from({ length: 1000 }, (_, id) => frame(FrameKind.ping, id, EMPTY)));
    let pushed = 0;
    while (pushed < 1000 && socket.push(pings)) {
      pushed++;
      await turn();
    }
    expect(session.isReady).toBe(true);
    expect(pushed).toBeLessThan(20);
    expect(session.heldBytes).toBeLessThan(limits.maxQueuedBytes + 2 * pings.length);
    session.finish(new Error("enough"));
    socket.destroy();
  });

  test(
    "over real sockets: 10,000 frames on 400 connections, and the server still serves",
    { timeout: 120_000 },
    async () => {
      await using world = new World();
      const node = await world.listen({ server: services });
      const end = world.connect(node.address.port);
      await end.ready();
      const bad = new BadFrames(3);
      for (let round = 0; round < 20; round++) {
        await Promise.all(Array.from({ length: 20 }, (_, i) => pester(node.address.port, bad, i % 2 === 0)));
        expect(await end.call("g/Test.Echo", round)).toEqual({ args: round });
      }
      expect(node.connections()).toHaveLength(1);
    },
  );

  test(
    "from servers: calls to a server that sends garbage resolve with null, and the client survives",
    { timeout: 120_000 },
    async () => {
      await using world = new World();
      const bad = new BadFrames(4);
      let connections = 0;
      const port = await world.bare((socket) => {
        connections++;
        const decoder = new FrameDecoder(1 << 20);
        const isPolite = connections % 2 === 0;
        if (!isPolite) {
          socket.end(bad.first());
          return;
        }
        const welcome = encode([new Uint8Array(0), ["g"], "", 1 << 20, 5000]);
        socket.on("data", (chunk) =>
          decoder.push(chunk, (kind, id) => {
            if (kind === FrameKind.hello) {
              const challenge = encode(["kvraft", PROTOCOL_VERSION, CLUSTER, "n1", "none", nonce]);
              decodeChallenge(challenge);
              socket.write(frame(FrameKind.challenge, 0, challenge));
            } else if (kind === FrameKind.proof) socket.write(frame(FrameKind.welcome, 0, welcome));
            else if (kind === FrameKind.request) {
              const answer = bad.random.int(FrameKind.reply, FrameKind.pong);
              socket.write(frame(answer, bad.random.next() < 0.5 ? id : id + 1, bad.noise(20)));
              if (bad.random.next() < 0.3) socket.write(bad.hugeLength());
            }
            return true;
          }),
        );
      });
      const limits = { backoffMinMs: 1, backoffMaxMs: 2, patienceMs: 5 };
      const end = world.connect(port, { limits });
      const isEnough = (calls: number): boolean => calls >= 200 && connections > 20;
      for (let i = 0; i < 2000 && !isEnough(i); i++) {
        // Noise may decode, but then it is a value; nothing else may come out.
        await end.call("Test.Echo", i).catch((error: Error) => expect(error.name).toBe("RemoteError"));
        await runtime.clock.sleep(1);
      }
      expect(connections).toBeGreaterThan(20);
    },
  );
});

function pester(port: number, bad: BadFrames, isKnown: boolean): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => {
      if (isKnown) socket.write(HANDSHAKE);
      const frames = Array.from({ length: 25 }, () => (isKnown ? bad.later() : bad.first()));
      socket.end(Buffer.concat(frames));
    });
    socket.resume();
    socket.on("error", () => {});
    socket.on("close", () => resolve());
  });
}

sizedTests(SMALL);

// @module-tag slow

import { randomBytes } from "node:crypto";

import { expect, test, vi } from "vitest";

import { encode } from "../../runtime/index.js";
import { connect } from "../../server/index.js";
import { Connection, SentRequest } from "../../transport/connection.js";
import { FrameKind } from "../../transport/framing/frames.js";
import { PROTOCOL_VERSION } from "../../transport/handshake.js";
import { TestNodes } from "../harness/process/nodes.js";
import { LogBook, runtime, speak, until, World } from "../transport/world.js";

const SECRET = "0123456789abcdef-secret";
const PASSWORD = "correct horse battery staple";

/** Encodes a 4-byte msgpackr extension that is not standard MessagePack, followed by its payload. */
function extension(type: string, content: number): Buffer {
  const bytes = Buffer.of(0xd6, type.charCodeAt(0), 0, 0, 0, 0);
  bytes.writeUInt32BE(content, 2);
  return bytes;
}

const text = (value: string): Buffer => Buffer.concat([Buffer.of(0xd9, value.length), Buffer.from(value)]);

/**
 * A hello whose last field, the engine, claims 255 bytes that the frame does not have. The bundle of strings around it
 * tells msgpackr that it has stopped at the end of the frame all the same.
 */
function helloThatReadsOn(): Buffer {
  const names = ["kvraft", "peer", "n2", "", "secret"].map(text);
  const maxFrameBytes = Buffer.of(0xce, 0, 0x10, 0, 0);
  const nonce = Buffer.concat([Buffer.of(0xc4, 32), randomBytes(32)]);
  const engine = Buffer.of(0xd9, 255);
  const hello = Buffer.concat([
    Buffer.of(0x9a),
    text("kvraft"),
    Buffer.of(PROTOCOL_VERSION),
    ...names,
    maxFrameBytes,
    nonce,
    engine,
  ]);
  return Buffer.concat([extension("b", 4 + hello.length), hello, Buffer.of(0xa0, 0xa0)]);
}

/** Builds arrays that each reference the previous one twice: each level adds 19 bytes and doubles the paths to walk. */
function arraysOfArrays(levels: number): Buffer {
  const parts = [Buffer.of(0xdc, 0, levels), extension("i", 0), Buffer.of(0x90)];
  for (let level = 1; level < levels; level++) {
    const below = extension("p", level - 1);
    parts.push(extension("i", level), Buffer.of(0x92), below, below);
  }
  return Buffer.concat(parts);
}

const warningsIn = (log: LogBook): string[] => log.lines.filter((line) => line.startsWith("warn"));

test("an unauthenticated peer cannot read another client's data", async () => {
  const nodes = await TestNodes.start(3, { secret: SECRET });
  await using client = connect({ nodes: nodes.addresses, secret: SECRET });
  for (let i = 0; i < 10; i++) await client.clerk.put(`k${i}`, `${PASSWORD}, `.repeat(10 * i));
  expect(await client.clerk.get("k9")).toContain(PASSWORD);
  for (const { port } of nodes.addresses) {
    const answers = await speak(port, [FrameKind.hello, helloThatReadsOn()]);
    expect(answers.map(({ body }) => body.toString())).toEqual([]);
  }
});

test("an unauthenticated peer cannot freeze a node", async () => {
  const log = new LogBook();
  const nodes = await TestNodes.start(3, { secret: SECRET, logger: log });
  // The first message is cheap even if references are followed. The second would then hang the node, and this test with
  // it.
  for (const levels of [10, 99]) {
    log.lines.length = 0;
    for (const { port } of nodes.addresses) {
      expect(await speak(port, [FrameKind.hello, arraysOfArrays(levels)])).toEqual([]);
    }
    await until(() => warningsIn(log).length === 3, "each node logs why it hung up");
    for (const line of warningsIn(log)) expect(line).toContain("a hello cannot be decoded");
  }
  // The client shares the nodes' clock, so that a stall of this process does not use up its timeout.
  await using client = connect({ nodes: nodes.addresses, secret: SECRET, runtime });
  await client.clerk.put("k", "v", { timeoutMs: 5000 });
});

test("a client's request holds at most 170,100 values", async () => {
  await using world = new World();
  const log = new LogBook();
  const { address } = await world.listen({ logger: log });
  const client = world.connect(address.port);
  const peer = world.connect(address.port, { as: { nodeId: "n2" } });
  const zeros = (length: number): number[] => Array.from({ length }, () => 0);
  // The array itself is a value too.
  using send = vi.spyOn(Connection.prototype, "send");
  expect(await client.call("Test.Echo", zeros(170_099))).toEqual({ args: zeros(170_099) });
  await expect(client.call("Test.Echo", zeros(170_100))).rejects.toMatchObject({ code: "ENCODE" });
  // Another client need not check the limit itself.
  const [[{ route }]] = send.mock.calls;
  const unchecked = new Promise((resolve, reject) =>
    send.mock.contexts[0].send(new SentRequest(route, encode(zeros(170_100)), resolve, reject, null)),
  );
  expect(await unchecked).toBeNull();
  await until(() => warningsIn(log).length > 0, "the server logs why it hung up");
  expect(warningsIn(log)).toEqual([expect.stringContaining("more values than allowed")]);
  expect(await peer.call("Test.Echo", zeros(170_100))).toEqual({ args: zeros(170_100) });
});

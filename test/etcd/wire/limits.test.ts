// @module-tag slow

import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";

import { describe, expect, test } from "vitest";

import { WIRE_LIMITS } from "../../../etcd/wire/index.js";
import { CALL_BYTES } from "../../../etcd/wire/limits.js";
import { makeWireSlicer, SLICE_WORK } from "../../../etcd/wire/slices.js";
import { Memory } from "../../../transport/index.js";
import { PROTOCOLS } from "../../harness/process/etcd-client.js";
import { budgetOf, header, serve, until, type Served } from "./stubs.js";

const TOO_MANY = { status: 8, message: "etcdserver: too many requests" };
const open = (port: number): Socket =>
  connect({ host: "127.0.0.1", port, noDelay: true })
    .on("error", () => {})
    .resume();

/** Sends until the stream is behind, and returns the number of messages. */
function fill({ out }: Served): number {
  const events = [{ type: 0, kv: { key: "k", value: "x".repeat(4000) } }];
  let sent = 0;
  while (out.send({ header, watchId: sent++, events }));
  return sent;
}

describe.each(PROTOCOLS)("limits over %s", (protocol) => {
  const incomplete = protocol === "grpc" ? Buffer.from([0, 0, 0, 0, 9, 10]) : '{"key":';

  test("applies backpressure, and loses nothing", async () => {
    const { client, served, memory } = await serve();
    const watch = client({ protocol }).stream("watch");
    const stream = await served();
    stream.out.send({ header });
    // The first message is being written now, so the others wait behind it.
    await new Promise((resolve) => process.nextTick(resolve));
    const sent = fill(stream);
    expect(sent).toBeLessThan(100);
    expect(memory.bytes).toBeGreaterThan(256 << 10);
    await until(() => stream.counts.drains === 1 && watch.received.length === sent + 1);
    expect(watch.received.slice(1).map(({ watchId }) => watchId)).toEqual([...Array(sent).keys()]);
    expect(memory.bytes).toBe(CALL_BYTES);
  });

  test("counts a cancelled call until its handler returns", async () => {
    let finish: ((response: { header: object }) => void) | undefined;
    const compact = () => new Promise<{ header: object }>((resolve) => (finish = resolve));
    const { client, calls } = await serve({ compact }, { limits: { maxCalls: 1 } });
    const etcd = client({ protocol });
    const call = etcd.stream("compact");
    call.send({});
    await until(() => finish);
    call.cancel();
    await until(() => calls.length === 1);
    await expect(etcd.call("put")).rejects.toMatchObject(TOO_MANY);
    finish?.({ header });
    await etcd.call("put");
  });

  test("times out an incomplete request, and ends a stalled login for a new one", async () => {
    const authenticate = async () => ({ header, token: "t" });
    const { client, advance, memory } = await serve({ authenticate }, { limits: { maxLogins: 1 } });
    const etcd = client({ protocol });
    const stall = async () => {
      const login = etcd.stream("authenticate");
      login.write(incomplete);
      await until(() => memory.bytes % CALL_BYTES > 0);
      return login;
    };
    const replaced = await stall();
    await etcd.login("a", "b");
    expect(await replaced.ended).toBeDefined();
    const login = await stall();
    await advance(WIRE_LIMITS.stallMs);
    expect((await login.ended)?.message).toContain("did not arrive");
  });

  test("serves a caller that holds little while others fill the buffers, and refuses a busy one", async () => {
    const { client, memory } = await serve();
    const etcd = client({ protocol });
    memory.change(memory.maxBytes);
    await etcd.call("put");
    memory.requests.change("client 127.0.0.1", 2 << 20);
    await expect(etcd.call("put")).rejects.toMatchObject(TOO_MANY);
    memory.change(-memory.maxBytes);
    await etcd.call("put");
  });

  test("decodes a request only when the heap has room for it", async () => {
    const finishers: (() => void)[] = [];
    const put = () => new Promise<{ header: object }>((resolve) => finishers.push(() => resolve({ header })));
    const { client, memory } = await serve({ put }, { memory: new Memory(256 << 20, 16 * 100_000) });
    const etcd = client({ protocol });
    const puts = Array.from({ length: 5 }, () => etcd.call("put", { key: "k", value: "v".repeat(60_000) }));
    for (let i = 0; i < puts.length; i++) {
      await until(() => finishers[i]);
      expect(finishers).toHaveLength(i + 1);
      finishers[i]?.();
    }
    await Promise.all(puts);
    expect(memory.requests.peak).toBeLessThanOrEqual(memory.requests.limit);
  });
});

describe("slow clients", () => {
  test("evicts the stream that has buffered the most, before the transport's clients", async () => {
    const memory = new Memory(500 << 10);
    let othersEvicted = 0;
    memory.onFull = () => void othersEvicted++;
    const { client, served, advance, logged } = await serve({}, { memory });
    const etcd = client();
    const slow = etcd.stream("watch");
    slow.pause();
    const first = await served(0);
    etcd.stream("watch");
    const second = await served(1);
    fill(first);
    await advance(1000);
    fill(second);
    await until(() => first.counts.closes === 1 && second.counts.drains === 1);
    expect([second.counts.closes, othersEvicted, logged.length]).toEqual([0, 0, 1]);
    await etcd.call("put");
  });

  test("encodes a large response only as fast as the client reads, and resets it after a stall", async () => {
    let reads = 0;
    const kv = {
      key: "k",
      get value() {
        reads++;
        return "x".repeat(1000);
      },
    };
    const kvs = Array.from({ length: 3000 }, () => kv);
    const { client, advance, memory } = await serve({ range: async () => ({ header, kvs }) });
    const etcd = client();
    const range = etcd.stream("range");
    range.pause();
    range.send({});
    // The first pass reads each value once, to compute the length.
    await until(() => reads > kvs.length + 200);
    await etcd.call("put");
    expect(reads).toBeLessThan(kvs.length + 1000);
    await advance(WIRE_LIMITS.stallMs);
    expect(memory.bytes).toBe(0);
  });

  test("charges refusals that the client does not read, and closes its connection", async () => {
    const { port, memory, advance, server } = await serve();
    const session = connectHttp2(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: 0 } });
    await once(
      session.on("error", () => {}),
      "localSettings",
    );
    for (let i = 0; i < 10; i++) session.request({ ":path": "/nothing" }).on("error", () => {});
    await until(() => memory.bytes === 10 * CALL_BYTES);
    await advance(WIRE_LIMITS.stallMs);
    await until(() => server.connections === 0 && memory.bytes === 0);
    session.destroy();
  });
});

describe("connections", () => {
  test("tells the protocols apart if their first bytes arrive one by one, and survives garbage", async () => {
    const { port, advance, client } = await serve();
    const replyTo = async (...parts: string[]): Promise<string> => {
      const socket = open(port);
      const reply = once(socket, "data");
      for (const part of parts) {
        socket.write(part);
        await advance(0);
      }
      const [bytes] = (await reply) as [Buffer];
      socket.destroy();
      return bytes.toString("latin1");
    };
    const SETTINGS_FRAME = 4;
    expect((await replyTo("P", "R", "I * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\0\0\0\x04\0\0\0\0\0")).charCodeAt(3)).toBe(
      SETTINGS_FRAME,
    );
    expect(await replyTo("P", "OST /v3/kv/put HTTP/1.0\r\n\r\n")).toContain("200 OK");
    for (const garbage of ["\x16\x03\x01 junk", "PRI and then something else entirely"]) {
      const socket = open(port).end(garbage);
      await until(() => socket.closed);
    }
    await client().call("put");
  });

  test("closes silent and idle connections, but not one that has a watch", async () => {
    const { port, advance, client, served, server } = await serve();
    client({ protocol: "json" }).stream("watch");
    const { counts } = await served();
    const silent = ["", "PRI", "GET /ver"].map((start) =>
      open(port).on("connect", function (this: Socket) {
        this.write(start);
      }),
    );
    const idle = open(port);
    idle.write("GET /version HTTP/1.1\r\nhost: localhost\r\n\r\n");
    await once(idle, "data");
    await until(() => server.connections === 5);
    await advance(WIRE_LIMITS.handshakeMs);
    await until(() => silent.every((socket) => socket.closed));
    expect(idle.closed).toBe(false);
    await advance(WIRE_LIMITS.idleMs);
    await until(() => idle.closed);
    expect(counts.closes).toBe(0);
  });

  test("at the limit, replaces an unauthenticated connection, and never a busy one", async () => {
    const { port, client, served, server, streams } = await serve({}, { connectionBudget: budgetOf(2) });
    client().stream("watch");
    await served(0);
    const stranger = open(port);
    await until(() => server.connections === 2);
    client().stream("watch");
    await served(1);
    await until(() => stranger.closed);
    await expect(client().call("put")).rejects.toMatchObject({ status: 14 });
    expect(streams.map(({ counts }) => counts.closes)).toEqual([0, 0]);
  });

  test("rejects with a ListenError if the port is taken", async () => {
    await expect(serve({}, { port: (await serve()).port })).rejects.toMatchObject({ code: "LISTEN_FAILED" });
  });
});

test("the slicer runs one slice of work per turn, in order", async () => {
  const slicer = makeWireSlicer();
  const done: number[] = [];
  for (let i = 0; i < 5; i++) slicer.deferFor("", () => (done.push(i), slicer.spend(SLICE_WORK / 2)));
  for (const count of [2, 4, 5]) {
    await new Promise((resolve) => setImmediate(resolve));
    expect(done).toEqual([0, 1, 2, 3, 4].slice(0, count));
  }
});

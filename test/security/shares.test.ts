// @module-tag slow

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { describe, expect, test } from "vitest";

import type { Call } from "../../etcd/rpc.js";
import { METHODS } from "../../etcd/wire/methods.js";
import { SlowResponses } from "../../etcd/wire/slow-responses.js";
import { StreamKind } from "../../kvraft/stream-protocol.js";
import type { Caller } from "../../labrpc/index.js";
import type { NodeOptions } from "../../server/index.js";
import { simulate } from "../../sim/index.js";
import { Memory, RateLimitedLogger, silentLogger } from "../../transport/index.js";
import { callOf } from "../harness/sim/etcd-story.js";
import { budgetOf, header, serve, until } from "../etcd/wire/stubs.js";
import { SEED } from "../harness/runner/depth.js";
import { LogBook, serverOf, World } from "../transport/world.js";
import { LIMIT, scene, SECRET } from "./etcd-scene.js";

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

/** Starts a node, and returns a function with which the user "web" opens native connections to it. */
async function withWeb(world: World, options: Partial<NodeOptions>) {
  const made = await scene("grpc", options);
  const { port } = made.cluster.nodes.addresses[0]!;
  const connectAs = (secret: string) => world.connect(port, { clusterId: "kvraft", secret });
  return { ...made, connectAs };
}

/** An etcd port with stub services, at which a call's token is the name of its user. */
const serveUsers: typeof serve = (stubs, options) =>
  serve({ identify: ({ token = "" }) => ({ ...callOf().rights, user: token }), ...stubs }, options);

describe("a user that fills a shared limit leaves room for the others", () => {
  test("sessions, and watches on both ports", async () => {
    await using world = new World();
    const { connectAs, secret, owner, web, root } = await withWeb(world, { maxSessions: 16, maxWatches: 16 });
    const end = connectAs(secret);
    const registrations = times(32, (i) => end.call("kv/KVServer.Register", [String(i).padEnd(22, "-")]));
    await Promise.all(registrations.slice(0, 8));
    await owner.clerk.put("a/key", "written", LIMIT);

    // It also claims that its watches resume after a failover.
    const subscribe = (count: number) => [times(count, (id) => [StreamKind.watch, "t", id, "a/", 1, true]), null];
    const refusal = [0, 16];
    expect(await end.call("kv/KVServer.Ask", subscribe(33))).toMatchObject({ 2: { 32: refusal } });
    const reply = await connectAs(SECRET.peer).call<unknown[][]>("kv/KVServer.Ask", subscribe(1));
    expect(reply?.[2]).toEqual([[expect.any(Number)]]);

    const isRefused = async (client: typeof web): Promise<boolean | undefined> => {
      const stream = client.stream("watch");
      stream.send({ createRequest: { key: "a/key" } });
      return (await stream.next()).canceled;
    };
    expect(await Promise.all(times(17, () => isRefused(web)))).toEqual([...Array(16).fill(false), true]);
    expect(await isRefused(root)).toBe(false);
  });

  test("native connections", async () => {
    await using world = new World();
    const { connectAs, secret } = await withWeb(world, { limits: { maxClientConnections: 8 } });
    const ends = times(9, () => connectAs(secret));
    await until(() => ends.some((end) => end.state().error?.message.includes("limits.maxClientConnections allows 8")));
    await connectAs(SECRET.client).ready();
  });

  test("etcd's calls and connections", async () => {
    const { client, served, streams } = await serveUsers(
      {},
      { limits: { maxCalls: 16 }, connectionBudget: budgetOf(16) },
    );
    const leaks = times(16, () => client({ token: "leaky" }));
    for (const each of leaks) each.stream("watch");
    await served(15);
    await expect(leaks[0]!.call("put")).rejects.toMatchObject({ status: 8 });
    await expect(client({ token: "leaky" }).call("put")).rejects.toMatchObject({ status: 14 });
    await client({ token: "other" }).call("put");
    expect(streams.filter(({ counts }) => counts.closes > 0)).toHaveLength(1);
  });

  test("the heap for responses, which a client does not read", async () => {
    const memory = new Memory(256 << 20, 16 << 20);
    const kvs = times(300, () => ({ key: "k", value: "x".repeat(1000) }));
    const { client, advance } = await serveUsers(
      { range: async (_, call) => (await call.memory.reserveResponse(600_000), { header, kvs }) },
      { memory },
    );
    const stalled = client({ token: "slow" }).stream("range");
    stalled.pause();
    stalled.send({});
    await until(() => memory.responses.total > 0);
    const waiting = client({ token: "other" }).call("range");
    await until(() => memory.responses.isCrowdingOut("slow"));
    await advance(0);
    await advance(2000);
    expect((await waiting).kvs).toHaveLength(300);
  });

  test("the heap for native requests, for which further ones wait", async () => {
    await using world = new World();
    const memory = new Memory(256 << 20, 16 << 20);
    const finishers: (() => void)[] = [];
    const Hold = () => new Promise((resolve) => finishers.push(() => resolve({})));
    const { address } = await world.listen({ memory, server: serverOf({ Hold, Echo: () => ({}) }) });
    const [staying, leaving] = times(2, () => world.connect(address.port));
    const calls = times(3, () => staying!.call("Test.Hold", "x".repeat(600_000)));
    await until(() => finishers[0]);
    void leaving!.call("Test.Hold", "x".repeat(600_000));
    await until(() => memory.bytes > 4 * 600_000);
    expect(await staying!.call("Test.Echo", "small")).toEqual({});
    await leaving!.close();
    await until(() => memory.bytes < 4 * 600_000);
    for (let i = 0; i < calls.length; i++) {
      await until(() => finishers[i]);
      expect(finishers).toHaveLength(i + 1);
      finishers[i]!();
    }
    expect(await Promise.all(calls)).toEqual([{}, {}, {}]);
    expect([memory.bytes, memory.calls.total, memory.requests.total]).toEqual([0, 0, 0]);
  });

  test("the old values that slow readers keep alive", () => {
    let replaced = 0;
    const responses = new SlowResponses<string>(() => replaced, 100);
    const after = (bytes: number, ...begun: string[]): string[] => {
      for (const each of begun) responses.add(each);
      replaced += bytes;
      return responses.excess();
    };
    expect([after(50, "a"), after(1000, "b"), after(100, "c"), after(1)]).toEqual([[], [], [], ["a", "b"]]);
  });
});

describe("a large request is not blocked by its own user's waiting calls", () => {
  const heapBytes = 16 << 20;
  const text = (bytes: number): string => "x".repeat(bytes);

  test("long polls, which are refused if they are too many", async () => {
    await using world = new World();
    const memory = new Memory(256 << 20, heapBytes);
    let parked = 0;
    const Poll = (_: unknown, caller?: Caller): unknown => {
      if (caller?.canLongPoll?.() === false) return "refused";
      caller?.onParked?.();
      return new Promise(() => parked++);
    };
    const { address } = await world.listen({ memory, server: serverOf({ Poll, Echo: () => "served" }) });
    const end = world.connect(address.port);
    for (let i = 0; i < 2; i++) void end.call("Test.Poll", text(500_000));
    await until(() => parked === 2);
    expect(await end.call("Test.Echo", text(700_000))).toBe("served");
    expect(await end.call("Test.Poll", text(500_000))).toBe("refused");
    expect(memory.calls.total).toBeGreaterThan(1_000_000);
  });

  test("waiting locks, of which those that are too many are ended", async () => {
    const memory = new Memory(256 << 20, heapBytes);
    let waiting = 0;
    const lock = (_: object, { signal }: Call) =>
      new Promise<never>((_resolve, reject) => {
        waiting++;
        signal.addEventListener("abort", () => reject(signal.reason));
      });
    const { client, advance } = await serveUsers({ lock }, { memory });
    const etcd = client({ token: "web" });
    const statuses: number[] = [];
    for (let i = 1; i <= 3; i++) {
      etcd.call("lock", { name: text(500_000 / METHODS.lock.copies) }).catch(({ status }) => statuses.push(status));
      await until(() => waiting === i);
    }
    const put = etcd.call("put", { key: "k", value: text(700_000) });
    await until(() => memory.requests.isWaiting("web"));
    await advance(0);
    await advance(2000);
    await put;
    await until(() => statuses.length > 0);
    expect(statuses).toEqual([8]);
    etcd.close();
    await until(() => memory.calls.total + memory.requests.total === 0);
  });
});

test("the limiter of log lines forgets users that have fallen silent", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const heapBytes = () => (collect(), process.memoryUsage().heapUsed);
  const users = 50_000;
  let nowMs = 0;
  const logger = new RateLimitedLogger(silentLogger, { now: () => nowMs });
  const before = heapBytes();
  for (let user = 0; user < users; user++) {
    logger.warn({ audit: true, user: `build-${user}` }, "denied: read");
    nowMs += 1000;
  }
  expect((heapBytes() - before) / users).toBeLessThan(100);
  logger.close();
});

test("forgetting silent users loses no count, and lifts no limit early", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const log = new LogBook();
    const logger = new RateLimitedLogger(log, clock);
    const deny = (user: string, lines: number) => times(lines, () => logger.warn({ user }, `denied ${user}`));
    deny("ann", 10);
    await clock.sleep(50_000);
    deny("ann", 2);
    deny("web", 10);
    await clock.sleep(20_000);
    deny("web", 1);
    logger.close();
    expect(log.lines.slice(20)).toEqual([
      "warn: denied ann: 2 more times within a minute",
      "warn: denied web: 1 more times within a minute",
    ]);
  }));

test("a caller's text is cut before it is logged, and varying it gains no log lines", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const log = new LogBook();
    const logger = new RateLimitedLogger(log, clock);
    for (let i = 0; i < 1000; i++) logger.warn({ user: "web" }, `denied: ${i} ${"x".repeat(10_000)}`);
    logger.warn({ user: "ann" }, "denied: read");
    await clock.sleep(60_001);
    expect(log.lines.slice(42)).toEqual([
      "warn: denied: read",
      "warn: lines of other kinds: 958 more times within a minute",
    ]);
    expect(Math.max(...log.lines.map(({ length }) => length))).toBeLessThan(500);
  }));

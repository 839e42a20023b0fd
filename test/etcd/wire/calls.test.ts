// @module-tag slow

import { describe, expect, test } from "vitest";

import { etcdError, EtcdError } from "../../../etcd/errors.js";
import type { Call, Credentials } from "../../../etcd/rpc.js";
import { METHODS } from "../../../etcd/wire/methods.js";
import { PROTOCOLS } from "../../harness/process/etcd-client.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { header, serve, until } from "./stubs.js";

describe.each(PROTOCOLS)("calls over %s", (protocol) => {
  test("dispatches every unary method, and frees its memory", async () => {
    // The response of gRPC's health service has no header, and probes.test.ts covers it.
    const names = Object.values(METHODS).flatMap(({ name, isStream }) =>
      isStream || name === "healthCheck" ? [] : [name],
    );
    const stubs = Object.fromEntries(names.map((name, i) => [name, async () => ({ header: { revision: i } })]));
    const { client, calls, memory, server } = await serve(stubs);
    const etcd = client({ protocol });
    for (const [i, name] of names.entries()) expect((await etcd.call(name)).header.revision).toBe(i);
    expect(calls).toEqual(names.map((name) => `${name} 0`));
    await server.close();
    expect(memory.bytes).toBe(0);
  });

  test("sends a service's error with its status and text", async () => {
    const error = new EtcdError(9, " 100% naïve\n🙂");
    const { client } = await serve({ put: () => Promise.reject(error) });
    await expect(client({ protocol }).call("put")).rejects.toMatchObject({ status: 9, message: error.message });
  });

  test("hides other errors behind status 13, and logs them at a limited rate", async () => {
    const put = (): never => {
      throw new Error("private");
    };
    const { client, logged } = await serve({ put, range: async () => ({ header, kvs: [null as never] }) });
    const etcd = client({ protocol });
    const internal = { status: 13, message: "kvraft: internal error; see the node's log" };
    await expect(etcd.call("range")).rejects.toMatchObject(internal);
    for (let i = 0; i < 12; i++) await expect(etcd.call("put")).rejects.toMatchObject(internal);
    expect(logged).toHaveLength(10);
  });

  test("identifies the caller before the body arrives, except for authenticate", async () => {
    const identify = ({ token }: Credentials) => {
      if (token !== "good") throw etcdError("invalidAuthToken");
      return callOf().rights;
    };
    const { client } = await serve({ identify, authenticate: async () => ({ header, token: "good" }) });
    const etcd = client({ protocol });
    expect(await etcd.stream("put").ended).toMatchObject({ status: 16 });
    expect(await etcd.stream("watch").ended).toMatchObject({ status: 16 });
    await expect(etcd.login("a", "x".repeat(9000))).rejects.toThrow("request is too large");
    await etcd.login("a", "b");
    await etcd.call("put");
  });

  test("accepts Bearer before a token", async () => {
    const tokens: unknown[] = [];
    const identify = ({ token }: Credentials) => {
      tokens.push(token);
      return callOf().rights;
    };
    const etcd = (await serve({ identify })).client({ protocol });
    await etcd.call("put", {}, { token: "Bearer first" });
    await etcd.call("put", {}, { headers: { authorization: "Bearer second" } });
    expect([...new Set(tokens)]).toEqual(["first", "second"]);
  });

  test("accepts a request of almost 1.5 MiB, and refuses larger ones", async () => {
    const etcd = (await serve()).client({ protocol });
    await etcd.call("put", { key: "a", value: "x".repeat(1.5 * 2 ** 20 - 10) });
    for (const bytes of [1.5 * 2 ** 20, 2.5 * 2 ** 20]) {
      const put = etcd.call("put", { key: "a", value: "x".repeat(bytes) });
      await expect(put).rejects.toMatchObject({ status: 3, message: "etcdserver: request is too large" });
    }
    await etcd.call("put");
  });

  test("aborts the signal at the deadline, on cancellation and when the connection closes", async () => {
    const seen: Call[] = [];
    const { client, advance, calls } = await serve({ lock: (_, call) => new Promise(() => seen.push(call)) });
    const etcd = client({ protocol });
    const open = async (options = {}) => {
      const stream = etcd.stream("lock", options);
      const count = seen.length;
      stream.send({});
      await until(() => seen.length > count);
      return stream;
    };
    const timed = await open({ timeoutMs: 500 });
    const cancelled = await open();
    await open();
    const signals = seen.slice(0, 2).map((call) => call.signal);
    await advance(499);
    expect(signals.map((signal) => signal.aborted)).toEqual([false, false]);
    await advance(1);
    expect(await timed.ended).toMatchObject({ status: 4 });
    cancelled.cancel();
    await until(() => signals.every((signal) => signal.aborted));
    etcd.close();
    await until(() => calls.length === 3);
    expect(seen[2]?.signal.aborted).toBe(true);
    expect(calls).toEqual(["lock 4", "lock 1", "lock 1"]);
  });

  test("carries a stream in both directions, and beyond the end of its requests", async () => {
    const { client, served } = await serve();
    const watch = client({ protocol }).stream("watch");
    watch.send({ cancelRequest: { watchId: -(2n ** 63n) } });
    const { out, requests, counts } = await served();
    out.send({ header, created: true });
    expect(await watch.next()).toMatchObject({ created: true });
    watch.send({ progressRequest: {} });
    watch.end();
    await until(() => counts.ends);
    expect(requests).toMatchObject([{ cancelRequest: { watchId: -(2n ** 63n) } }, { progressRequest: {} }]);
    out.send({ header, watchId: 1 });
    out.end(etcdError("compacted"));
    expect(out.send({ header, watchId: 2 })).toBe(false);
    expect(await watch.ended).toMatchObject({ status: 11 });
    expect(watch.received).toMatchObject([{ watchId: 1 }]);
    expect(counts).toEqual({ ends: 1, drains: 0, closes: 1 });
  });

  test("delivers no requests while a stream is paused, and notices its cancellation", async () => {
    const { client, served, advance } = await serve();
    const watch = client({ protocol }).stream("watch");
    const { out, requests, counts } = await served();
    out.pause();
    for (let watchId = 0; watchId < 1200; watchId++) watch.send({ cancelRequest: { watchId } });
    await advance(60_000);
    expect(requests).toEqual([]);
    out.resume();
    await until(() => requests.length === 1200);
    expect(requests.at(-1)).toMatchObject({ cancelRequest: { watchId: 1199 } });
    out.pause();
    watch.send({});
    await advance(0);
    watch.cancel();
    await until(() => counts.closes === 1);
  });

  test("keeps the order of small and large messages", async () => {
    const { client, served } = await serve();
    const watch = client({ protocol }).stream("watch");
    const { out } = await served();
    const events = Array.from({ length: 5000 }, (_, i) => ({ type: i % 2, kv: { key: `k${i}` } }));
    expect([[], events, [], events, []].map((some, watchId) => out.send({ header, watchId, events: some }))).toEqual([
      true,
      false,
      false,
      false,
      false,
    ]);
    out.end();
    expect(await watch.ended).toBeUndefined();
    const summary = watch.received.map((response) => `${response.watchId} ${response.events?.at(-1)?.kv.key}`);
    expect(summary).toEqual(["0 undefined", "1 k4999", "2 undefined", "3 k4999", "4 undefined"]);
  });

  test("enforces hasleader", async () => {
    let hasLeader = true;
    const { client, served, advance } = await serve({}, { hasLeader: () => hasLeader, leaderLossMs: 900 });
    const etcd = client({ protocol });
    const strict = etcd.stream("watch", { requiresLeader: true });
    const first = await served(0);
    etcd.stream("watch");
    const second = await served(1);
    hasLeader = false;
    const noLeader = { status: 14, message: "etcdserver: no leader" };
    await expect(etcd.call("put", {}, { requiresLeader: true })).rejects.toMatchObject(noLeader);
    await etcd.call("put");
    await advance(0);
    await advance(899);
    expect(first.counts.closes).toBe(0);
    await advance(1);
    expect(await strict.ended).toMatchObject(noLeader);
    expect(second.counts.closes).toBe(0);
  });

  // A closing leader ends its streams and then transfers its leadership, so their clients reconnect during an election.
  test("lets a new stream with hasleader wait for an election, but serves none without a leader", async () => {
    let hasLeader = false;
    const options = { hasLeader: () => hasLeader, leaderWaitMs: 300 };
    const { client, served, streams, memory, advance } = await serve({}, options);
    const etcd = client({ protocol });
    const isWaiting = () => memory.calls.total > 0;

    const refused = etcd.stream("watch", { requiresLeader: true });
    await until(isWaiting);
    await advance(300);
    expect(await refused.ended).toMatchObject({ status: 14, message: "etcdserver: no leader" });
    await until(() => !isWaiting());

    etcd.stream("watch", { requiresLeader: true });
    await until(isWaiting);
    await advance(299);
    expect(streams).toEqual([]);
    hasLeader = true;
    expect((await served(0)).counts.closes).toBe(0);
  });

  test("ends streams and waiting calls with status 14 when it closes", async () => {
    let isWaiting = false;
    const lock = () => new Promise<never>(() => (isWaiting = true));
    const { client, served, server } = await serve({ lock }, { limits: { closeGraceMs: 50 } });
    const etcd = client({ protocol });
    const watch = etcd.stream("watch");
    const waiting = etcd.stream("lock");
    waiting.send({});
    const { out, counts } = await served();
    out.send({ header });
    await until(() => isWaiting);
    await server.close();
    const stopped = { status: 14, message: "etcdserver: server stopped" };
    expect([await watch.ended, await waiting.ended]).toMatchObject([stopped, stopped]);
    expect([counts.closes, server.connections]).toEqual([1, 0]);
  });
});

// @module-tag slow

import { describe, expect, onTestFinished, test } from "vitest";

import { type MethodName, METHODS } from "../../etcd/wire/methods.js";
import { OpKind } from "../../kvraft/internal.js";
import { connect, connectTo } from "../../server/index.js";
import { groupEnd } from "../../server/protocol/group-routes.js";
import { Client } from "../../service/index.js";
import { EtcdClient, PROTOCOLS, type RequestOf } from "../harness/process/etcd-client.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { testVariants } from "../harness/runner/variants.js";
import { Authority } from "../transport/certificates.js";
import {
  CANCELED,
  closed,
  DENIED,
  INVALID,
  LIMIT,
  NO_CERTIFICATE,
  NO_LOGIN,
  scene,
  SECRET,
  VARIANTS,
} from "./etcd-scene.js";

const FAILED = { status: 3, message: "etcdserver: authentication failed, invalid user ID or password" };

test("an etcd port without authentication listens on loopback only", async () => {
  const cluster = await EtcdNodes.prepare(1);
  await expect(cluster.start(1, { etcdHost: "0.0.0.0" })).rejects.toMatchObject({ code: "UNSAFE_BIND" });
  await cluster.start(1);
  expect(cluster.url(1)).toBe(`http://127.0.0.1:${cluster.port(1)}`);
  const client = closed(new EtcdClient({ port: cluster.port(1) }));
  await expect(client.login("root", "x")).rejects.toThrow("etcdserver: authentication is not enabled");
  await client.call("put", { key: "a", value: "1" });
});

test("a web page cannot use an etcd port without authentication", async () => {
  const cluster = await EtcdNodes.start(1);
  const client = closed(new EtcdClient({ port: cluster.port(1) }));
  // The second request is that of a page whose name has been rebound to loopback.
  for (const headers of [{ origin: "https://example.com" }, { host: "example.com" }]) {
    expect(await client.http("/v3/kv/put", '{"key":"YQ=="}', headers)).toMatchObject({ status: 403 });
  }
  expect((await client.call("range", { key: "a" })).kvs).toEqual([]);
});

test("a failed etcd login does not reveal which users exist, and no log holds a password or token", async () => {
  const { client, owner, secret, root, web, lines } = await scene();
  await owner.users.set("web", { newSecret: true });
  const logins = [
    ["web", secret],
    ["absent", secret.replace("web", "absent")],
    ["root", SECRET.client],
    [SECRET.peer, "root"],
  ] as const;
  for (const [name, password] of logins) await expect(client().login(name, password)).rejects.toMatchObject(FAILED);
  await expect(web.call("range", { key: "a/1" })).rejects.toMatchObject(INVALID);
  expect(lines.filter((line) => line.startsWith("denied: log in"))).toHaveLength(logins.length);
  for (const hidden of [SECRET.peer, SECRET.client, secret.split(":")[1], root.token, web.token]) {
    expect(lines.join("\n")).not.toContain(hidden);
  }
});

describe("an open etcd stream delivers nothing after its permission has ended", () => {
  testVariants(VARIANTS)("%s, %s", async (protocol, engine) => {
    const { owner, root, web } = await scene(protocol, { engine });
    const { leader } = await root.call("campaign", { name: "news/boss", value: "1" });
    const { id } = await web.call("leaseGrant", { ttl: 60 });
    await web.call("put", { key: "a/1", lease: id });
    const news = web.stream("watch");
    const own = web.stream("watch");
    const observe = web.stream("observe");
    const keepAlive = web.stream("leaseKeepAlive");
    news.send({ createRequest: { key: "news/", rangeEnd: "news0" } });
    own.send({ createRequest: { key: "a/2" } });
    observe.send({ name: "news/boss" });
    if (protocol === "json") observe.end();
    keepAlive.send({ id });
    await Promise.all([news, own, observe, keepAlive].map((stream) => stream.next()));

    await owner.users.set("web", { read: ["a/"] });
    await root.call("proclaim", { leader, value: "2" });
    await root.call("put", { key: "a/2" });
    expect(await news.next()).toMatchObject(CANCELED);
    await expect(observe.next()).rejects.toThrow(DENIED.message);
    expect((await own.next()).events).toHaveLength(1);

    await owner.users.set("web", { newSecret: true });
    await root.call("put", { key: "a/2" });
    expect(await own.next()).toMatchObject(CANCELED);
    keepAlive.send({ id });
    await expect(keepAlive.next()).rejects.toMatchObject(DENIED);
  });
});

test("reading the lease id of a lock gives no power over that lock", async () => {
  const { cluster, owner, secret, web } = await scene();
  await owner.users.set("web", { read: ["locks/"] });
  await using lock = await owner.clerk.lock("nightly", LIMIT);
  const id = (await web.call("range", { key: "locks/", rangeEnd: "locks0" })).kvs?.[0]?.lease as number;
  await expect(web.call("put", { key: "a/1", lease: id })).rejects.toMatchObject(DENIED);
  await expect(web.call("leaseRevoke", { id })).rejects.toMatchObject(DENIED);

  const runtime = stallFreeRuntime();
  const { host, port } = cluster.nodes.addresses[0]!;
  const end = connectTo({ runtime, host, port, clusterId: "kvraft", as: "client", secret });
  onTestFinished(() => end.close());
  const native = new Client({ name: "KVServer", servers: [groupEnd(end, "kv")], runtime });
  for (const op of [[OpKind.put, "a/1", "", id] as const, [OpKind.revoke, id] as const]) {
    await expect(native.submit(op, LIMIT)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  }
  expect(lock.signal.aborted).toBe(false);
});

describe("by default, the etcd port accepts the same certificates as the native port", () => {
  const authority = new Authority("the cluster's");
  const tlsOf = (name: string, by = authority) => ({ ...by.issue(name), ca: authority.certificate });

  async function start(secret?: typeof SECRET) {
    const cluster = await EtcdNodes.start(1, { tls: authority.issue("1", "kv1"), secret });
    const owner = closed(
      connect({ nodes: cluster.nodes.addresses, tls: tlsOf("1"), secret: secret?.peer, runtime: stallFreeRuntime() }),
    );
    await owner.users.set("default", { read: [""], write: [""] });
    await owner.users.set("web", { read: ["a/"] });
    const as = (tls: object, protocol: (typeof PROTOCOLS)[number] = "grpc") =>
      closed(new EtcdClient({ port: cluster.port(1), protocol, tls: { ...tls, servername: "kv1" } }));
    return { owner, as };
  }

  test("with a secret, the caller logs in too", async () => {
    const { as } = await start(SECRET);
    await expect(as(tlsOf("1")).call("status")).rejects.toMatchObject(NO_LOGIN);
    const web = as(tlsOf("web"));
    await web.login("default", SECRET.client);
    await web.call("range", { key: "a/1" });
    await expect(web.call("range", { key: "b" })).rejects.toMatchObject(DENIED);
  });

  test("without a secret, a certificate is enough", async () => {
    const { owner, as } = await start();
    await as(tlsOf("other")).call("put", { key: "b" });
    await owner.users.remove("default");
    for (const protocol of PROTOCOLS) {
      await as(tlsOf("1"), protocol).call("put", { key: "b" });
      const web = as(tlsOf("web"), protocol);
      await web.call("range", { key: "a/1" });
      await expect(web.call("range", { key: "b" })).rejects.toMatchObject(DENIED);
      await expect(as(tlsOf("other"), protocol).call("status")).rejects.toMatchObject(DENIED);
      for (const tls of [{ ca: authority.certificate }, tlsOf("1", new Authority("another"))]) {
        await expect(as(tls, protocol).call("status")).rejects.toMatchObject(NO_CERTIFICATE);
      }
    }
  });
});

test("the etcd port serves no call without authentication", async () => {
  const { cluster, root } = await scene();
  for (const protocol of PROTOCOLS) {
    const client = closed(new EtcdClient({ port: cluster.port(1), protocol }));
    for (const name of Object.keys(METHODS) as MethodName[]) {
      if (!["authenticate", "healthCheck", "healthWatch"].includes(name)) {
        await expect(client.call(name), name).rejects.toMatchObject(NO_LOGIN);
      }
    }
    for (const token of ["x", `${root.token}x`, SECRET.peer]) {
      await expect(client.call("range", { key: "a" }, { token })).rejects.toMatchObject(INVALID);
    }
  }
  for (const path of ["/version", "/health", "/livez", "/readyz"]) {
    expect(await root.http(path)).toMatchObject({ status: 200 });
  }
});

describe("permissions hold for every call of etcd's API", () => {
  test("a user may compact if it may write the key in which Kubernetes records that", async () => {
    const { owner, web } = await scene();
    const { header } = await web.call("put", { key: "a/1", value: "x" });
    await owner.users.set("web", { write: ["a/", "compact_rev_key"] });
    await web.call("compact", { revision: header.revision });
    await expect(web.call("compact", { revision: header.revision })).rejects.toThrow("has been compacted");
  });

  testVariants(VARIANTS)("%s, %s", async (protocol, engine) => {
    const { root, web, keys, lines } = await scene(protocol, { engine });
    for (const key of ["a", "a/1", "a0", "news/1"]) await root.call("put", { key, value: "x" });
    const { leader } = await root.call("campaign", { name: "b", value: "root" });
    const before = await keys();
    const allowed = { requestPut: { key: "a/2" } };
    const steps: NonNullable<RequestOf<"txn">["success"]> = [
      ...["a", "a0", "drop/1"].map((key) => ({ requestRange: { key } })),
      ...["a0\0", "\0", "news0"].map((rangeEnd) => ({ requestRange: { key: "a/", rangeEnd, countOnly: true } })),
      { requestPut: { key: "news/1" } },
      { requestPut: { key: "drop/1", prevKv: true } },
      { requestPut: { key: "a/3", lease: leader.lease } },
      { requestDeleteRange: { key: "a/3", rangeEnd: "\0" } },
      { requestDeleteRange: { key: "drop/", rangeEnd: "drop0", prevKv: true } },
    ];
    const calls = steps.flatMap((step) => [
      step.requestRange
        ? web.call("range", step.requestRange)
        : step.requestPut
          ? web.call("put", step.requestPut)
          : web.call("deleteRange", step.requestDeleteRange!),
      // A branch that would not run counts too.
      web.call("txn", { success: [allowed], failure: [{ requestTxn: { failure: [step] } }] }),
    ]);
    calls.push(
      web.call("txn", { compare: [{ key: "a" }], success: [allowed] }),
      web.call("txn", { success: [allowed, { requestTxn: { compare: [{ key: "a/", rangeEnd: "b" }] } }] }),
      web.call("compact", { revision: 2 }),
      ...(["leaseRevoke", "leaseKeepAlive"] as const).map((name) => web.call(name, { id: leader.lease })),
      web.call("leaseTimeToLive", { id: leader.lease, keys: true }),
      ...["b", "news", "drop"].flatMap((name) => [web.call("lock", { name }), web.call("campaign", { name })]),
      ...(["leader", "observe"] as const).map((name) => web.call(name, { name: "b" })),
      ...(["proclaim", "resign"] as const).map((name) => web.call(name, { leader })),
      web.call("unlock", { key: leader.key }),
      web.call("moveLeader", { targetId: 1 }),
      web.call("defragment"),
      web.call("snapshot"),
      web.call("hash"),
      web.call("hashKv"),
    );
    expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => ({ reason: DENIED })));
    const watch = web.stream("watch");
    watch.send({ createRequest: { key: "a/", rangeEnd: "\0", startRevision: 1 } });
    expect(await watch.next()).toMatchObject(CANCELED);
    expect(await keys()).toEqual(before);
    expect(lines).toContain(
      'denied: read "a0" {"audit":true,"role":"client","user":"web","address":"127.0.0.1",' +
        '"remedy":"a grant is a prefix, so shorten it to cover similar keys; ' +
        'an operator can allow it: kvraft user add web --grant --read a0"}',
    );

    await root.call("moveLeader", { targetId: 1 });
    const { id } = await web.call("leaseGrant", { ttl: 60 });
    await root.call("leaseGrant", { ttl: 60 });
    expect((await web.call("leaseLeases")).leases).toEqual([{ id }]);
    const { key } = await web.call("lock", { name: "a/lock", lease: id });
    const success = [{ requestPut: { key: "drop/1", lease: id } }, { requestRange: { key: "a/", rangeEnd: "a0" } }];
    const { responses } = await web.call("txn", { compare: [{ key: "news/2" }], success });
    expect(responses?.[1]?.responseRange?.kvs?.map((kv) => kv.key)).toEqual(["a/1", key]);
    expect(await web.call("leaseKeepAlive", { id })).toMatchObject({ ttl: 60 });
    await web.call("leaseRevoke", { id });
    expect(await keys()).toEqual(before);
  });
});

test("an etcd token works on every node and after a restart, until its user is removed", async () => {
  const { cluster, owner, client, web } = await scene("grpc", {}, 3);
  const statusOn = (id: number): Promise<unknown> =>
    client(id, web.token)
      .call("range", { key: "a/1" })
      .then(
        () => 0,
        (error: { status: number }) => error.status,
      );
  await cluster.stop(2);
  await cluster.start(2);
  expect(await Promise.all([1, 2, 3].map(statusOn))).toEqual([0, 0, 0]);
  // Node 3 misses the removal, and must not accept the token while it catches up.
  await cluster.stop(3);
  await owner.users.remove("web", { timeoutMs: 15_000 });
  await cluster.start(3);
  expect(await statusOn(3)).toBe(INVALID.status);
});

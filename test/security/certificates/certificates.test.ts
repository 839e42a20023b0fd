// @module-tag slow

import { Agent, request } from "node:https";
import { connect as connectTls } from "node:tls";

import { describe, expect, onTestFinished, test } from "vitest";

import { connect, type KvNode } from "../../../server/index.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { SteadyClient } from "../../harness/process/steady-client.js";
import { until } from "../../harness/waiting.js";
import { Authority } from "../../transport/certificates.js";
import { PemFiles, recorder, servedName } from "./pem-files.js";
import { closed } from "../etcd-scene.js";

const WAIT_MS = 20_000;
const addressOf = ({ address }: KvNode): string => `${address.host}:${address.port}`;

/** Two authorities with the same name, as a tool makes them. The new one signs through an intermediate one. */
function succession() {
  const old = new Authority("ca");
  const root = new Authority("ca");
  return {
    old,
    next: new Authority("issuer", { parent: root }),
    ca: root.certificate,
    both: old.certificate + root.certificate,
  };
}

/** Calls `call` again and again. The returned function stops that, and rejects if a call has failed. */
function repeat(call: () => Promise<unknown>): () => Promise<void> {
  let isStopping = false;
  const running = (async () => {
    for (;;) {
      await call();
      if (isStopping) return;
    }
  })();
  running.catch(() => {});
  return () => ((isStopping = true), running);
}

test("renewed certificate files take effect by themselves, on all ports", async () => {
  const nodes = new Authority("nodes");
  const clients = new Authority("clients");
  const tls = new PemFiles(nodes.issue("old", "1"));
  const etcdTls = new PemFiles(clients.issue("old"));
  const { logger, linesWith } = recorder();
  const cluster = await EtcdNodes.start(1, { tls: tls.setting, etcdTls: etcdTls.setting, logger });
  const served = async (): Promise<string> =>
    `${await servedName(cluster.node(1).address.port, nodes.issue("app"))} ${await servedName(cluster.port(1), clients.issue("app"))}`;
  expect(await served()).toBe("old old");

  const renewed = nodes.issue("new", "1");
  tls.write({ cert: renewed.cert });
  etcdTls.write(clients.issue("new"));
  await until(WAIT_MS, "the etcd port renews", async () => (await served()) === "old new");
  await until(WAIT_MS, "a warning", () => linesWith("keeping the old one").length > 0);
  tls.write({ key: renewed.key });
  await until(WAIT_MS, "the native port renews", async () => (await served()) === "new new");
  expect(linesWith("keeping the old one")).toEqual([expect.stringMatching(/^warn .*private key of tls.cert/)]);
});

describe("an authority is replaced without a failed call, and its certificates are refused afterwards", () => {
  test("on both ports of three nodes", async () => {
    const { old, next, ca, both } = succession();
    const cluster = await EtcdNodes.prepare(3);
    const ids = [1, 2, 3];
    const files = ids.map((id) => new PemFiles(old.issue(`${id}`, "127.0.0.1")));
    const nodes = await Promise.all(
      ids.map((id) => cluster.start(id, { tls: files[id - 1]!.setting, electionTimeout: 1000 })),
    );
    const own = new PemFiles(old.issue("app"));
    const steady = new SteadyClient(addressOf(nodes[0]!), { tls: own.setting });
    await steady.start();
    const port = cluster.port(1);
    const forEtcd = { ...old.issue("app"), ca: both };
    const stale = { ...forEtcd };
    const grpc = closed(new EtcdClient({ port, tls: forEtcd }));
    const agent = new Agent({ keepAlive: true });
    onTestFinished(() => agent.destroy());
    // The agent would open another connection for other certificates in a request's options.
    agent.getName = () => "one pool";
    const putJson = () =>
      new Promise<void>((resolve, reject) => {
        const options = { host: "127.0.0.1", port, method: "POST", path: "/v3/kv/put", agent, ...forEtcd };
        const sent = request(options, (response) => {
          response.resume().on("end", response.statusCode === 200 ? resolve : () => reject(new Error("refused")));
        });
        sent.on("error", reject).end('{"key":"YQ=="}');
      });
    await Promise.all([grpc.call("put", { key: "b" }), putJson()]);
    const watcher = closed(connect(addressOf(nodes[0]!), { tls: own.setting, runtime: stallFreeRuntime() }));
    await watcher.status();
    const status = async () => expect((await watcher.status()).map(({ error }) => error)).toEqual([null, null, null]);
    const loads = [putJson, status, ...ids.map(() => () => grpc.call("put", { key: "b" }))].map(repeat);
    const staleWatch = closed(new EtcdClient({ port, tls: stale })).stream("watch");
    staleWatch.send({ createRequest: { key: "c" } });
    await staleWatch.next();
    const staleClient = closed(connect(addressOf(nodes[0]!), { tls: stale }));
    await staleClient.clerk.put("c", "before");

    const change = async (write: (files: PemFiles, name: string) => void): Promise<void> => {
      write(own, "app");
      for (const node of nodes) {
        write(files[node.id - 1]!, `${node.id}`);
        node.reload();
        await steady.progress();
      }
    };
    await change((each) => each.write({ ca: both }));
    await change((each, name) => each.write({ ...next.issue(name, "127.0.0.1"), ca: both }));
    Object.assign(forEtcd, next.issue("app"));
    const newWatch = closed(new EtcdClient({ port, tls: forEtcd })).stream("watch");
    newWatch.send({ createRequest: { key: "c" } });
    await newWatch.next();
    await change((each) => each.write({ ca }));
    await Promise.all(loads.map((stop) => stop()));

    expect(await staleWatch.ended).toMatchObject({ status: 14, message: expect.stringContaining("withdrawn") });
    await expect(closed(new EtcdClient({ port, tls: stale })).call("put", { key: "c" })).rejects.toMatchObject({
      status: 16,
    });
    await expect(staleClient.clerk.put("c", "after", { timeoutMs: 500 })).rejects.toThrow();
    await grpc.call("put", { key: "c", value: "new" });
    expect((await newWatch.next()).events).toMatchObject([{ kv: { value: "new" } }]);
    await Promise.race([steady.failed, steady.finish(watcher)]);
  });

  test("between the clusters of a store", async () => {
    const { old, next, ca, both } = succession();
    const files = new PemFiles(old.issue("1"));
    const start = async (clusterId: string) => (await TestNodes.start(1, { tls: files.setting, clusterId })).node(1);
    const [home, east] = await Promise.all([start("kvraft"), start("east")]);
    const owner = closed(connect(addressOf(home), { tls: files.setting, runtime: stallFreeRuntime() }));
    await owner.shards.init({ count: 2 });
    await owner.shards.join("east", addressOf(east), { clusterId: "east" });
    await home.clerk.put("k", "0");
    for (const parts of [{ ca: both }, { ...next.issue("1"), ca: both }, { ca }]) {
      files.write(parts);
      for (const node of [home, east]) node.reload();
      for (const { clerk } of [home, owner]) await clerk.append("k", "+");
    }
    await owner.shards.join("home", addressOf(home));
    await owner.shards.leave("east");
    expect(await owner.clerk.get("k")).toBe("0++++++");
  });

  test("a TLS session is not resumed", async () => {
    const { old, next } = succession();
    const cluster = await EtcdNodes.start(1, { tls: next.issue("1", "127.0.0.1") });
    const node = cluster.node(1);
    const own = next.issue("1", "127.0.0.1");
    node.reload({ tls: { ...own, ca: own.ca + old.certificate } });
    const caller = { ...old.issue("app"), ca: own.ca, host: "127.0.0.1" };
    for (const port of [node.address.port, cluster.port(1)]) {
      let session: Buffer | undefined;
      const first = connectTls({ ...caller, port }).on("session", (ticket: Buffer) => (session = ticket));
      await until(WAIT_MS, "a ticket", () => (first.resume(), session !== undefined));
      const second = connectTls({ ...caller, port, session });
      await new Promise((resolve) => second.once("secureConnect", resolve));
      expect(second.isSessionReused()).toBe(false);
      for (const socket of [first, second]) socket.destroy();
    }
  });

  test("a client leaves a node whose authority it has withdrawn, and no other connection ends", async () => {
    const { old, next, ca, both } = succession();
    const node = (await TestNodes.start(1, { tls: { ...old.issue("1"), ca: both } })).node(1);
    const third = new Authority("third").certificate;
    const files = new PemFiles({ ...next.issue("app"), ca: both + third });
    const { logger, linesWith } = recorder();
    const client = closed(connect(addressOf(node), { tls: files.setting, logger }));
    await client.clerk.put("k", "v");
    for (const each of [both + third, both]) node.reload({ tls: { ...old.issue("1"), ca: each } });
    await client.clerk.put("k", "v");
    expect(linesWith("the connection was lost")).toEqual([]);
    files.write({ ca });
    await until(WAIT_MS, "the connection ends", () => linesWith("was withdrawn").length > 0);
    await expect(client.clerk.get("k")).rejects.toMatchObject({ code: "REFUSED" });
  });
});

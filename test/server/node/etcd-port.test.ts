// @module-tag slow

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { describe, expect, test } from "vitest";

import { bounded } from "../../../etcd/front.js";
import { backupFromDirectory, restore } from "../../../server/index.js";
import { collect } from "../../harness/backups.js";
import { base64, EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { scratch } from "../../harness/process/nodes.js";
import { BUILT_SERVER } from "../../harness/process/processes.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { until } from "../../harness/waiting.js";

const put = (key: string): object => ({ key: base64(key), value: base64("value") });

describe("a node's port for etcd's API", () => {
  test("serves not even a serializable read once the node has given way to a restore", async () => {
    const cluster = await EtcdNodes.start(2);
    await cluster.post(2, "kv/put", put("k"));
    const read = () => cluster.post(2, "kv/range", { key: base64("k"), serializable: true });
    expect(await read()).toMatchObject({ count: "1" });
    // A snapshot lets the node read the key after a restart, without a leader.
    await cluster.node(2).snapshot("kv");
    // A backup from the cluster's first moments has no identity, and its restore counts as another cluster.
    const hasIdentity = (id: number): boolean => cluster.node(id).status().clusterIdentity !== null;
    await until(WAIT_MS, "the cluster has its identity", () => [1, 2].every(hasIdentity));
    const backup = await collect(cluster.node(1).backup());
    for (const id of [1, 2]) await cluster.stop(id);
    const survivor = { dataDir: scratch(), nodes: cluster.nodes.addresses.slice(0, 1) };
    await restore(backup, survivor);
    await cluster.start(1, survivor);

    const old = await cluster.start(2);
    expect(await new Promise((resolve) => old.on("error", resolve))).toMatchObject({ code: "CLUSTER_RESTORED" });
    expect(await read()).toMatchObject({ code: 14 });
  });

  test("serves the chosen group, and shows in the status and the metrics", async () => {
    const cluster = await EtcdNodes.prepare(1, { groups: ["kv", "other"], etcdGroup: "other" });
    const node = await cluster.start(1, { etcdPort: 0 });
    const { host, port } = node.etcdAddress!;
    const call = (path: string, request: object) =>
      fetch(`http://${host}:${port}/v3/${path}`, { method: "POST", body: JSON.stringify(request) });
    expect((await call("kv/put", put("k"))).status).toBe(200);
    expect((await call("kv/put", put(""))).status).toBe(400);
    expect([await node.clerkOf("other").get("k"), (await node.clerk.list("")).entries]).toEqual(["value", []]);
    expect(node.status().etcd).toMatchObject({ url: `http://127.0.0.1:${port}`, group: "other", watches: 0 });
    await node.metrics();
    const metrics = await node.metrics();
    expect(metrics).toMatch(/^kvraft_etcd_calls_total\{group="other",method="Put",status="ok"\} 1$/m);
    expect(metrics).toMatch(/^kvraft_etcd_calls_total\{.*Put",status="invalid_argument"\} 1$/m);
    expect(metrics).toMatch(/^kvraft_etcd_connections\{group="other"\} [1-9]/m);
  });

  test("refuses another host without authentication and a port in use, and the node can start afterwards", async () => {
    const cluster = await EtcdNodes.prepare(2);
    // This is a loopback address too, in a form that the check does not accept.
    await expect(cluster.start(1, { etcdHost: "::ffff:127.0.0.1" })).rejects.toMatchObject({ code: "UNSAFE_BIND" });
    await cluster.start(2);
    await expect(cluster.start(1, { etcdPort: cluster.port(2) })).rejects.toMatchObject({ code: "LISTEN_FAILED" });
    await expect(cluster.start(1, { httpPort: cluster.port(2) })).rejects.toMatchObject({ code: "LISTEN_FAILED" });
    await cluster.start(1);
  });

  test("reports etcd 3.6 with its Status fields, or the version that is set", async () => {
    const cluster = await EtcdNodes.start(1, { maxStateBytes: 1e7 });
    expect(await cluster.post(1, "maintenance/status")).toMatchObject({
      // With RejectOldCluster, etcd's Go client 3.7 parses this as a semantic version, and demands at least 3.6.0.
      version: "3.6.9",
      storageVersion: "3.6.0",
      dbSizeQuota: expect.toSatisfy((bytes: string) => Math.abs(Number(bytes) - 1e7) < 4096),
      downgradeInfo: {},
    });
    await cluster.stop(1);
    await cluster.start(1, { etcdVersion: "3.5.30" });
    const status = await cluster.post(1, "maintenance/status");
    expect([status["version"], status["storageVersion"]]).toEqual(["3.5.30", undefined]);
    const versions = await fetch(`http://127.0.0.1:${cluster.port(1)}/version`);
    expect(await versions.json()).toEqual({ etcdserver: "3.5.30", etcdcluster: "3.5.0" });
  });

  test("has the alarm NOSPACE while the store is full", async () => {
    const cluster = await EtcdNodes.start(1, { maxKeys: 1 });
    await cluster.post(1, "kv/put", put("a"));
    expect(await cluster.post(1, "kv/put", put("b"))).toMatchObject({ code: 8 });
    expect(await cluster.post(1, "maintenance/alarm")).toMatchObject({ alarms: [{ memberID: "1", alarm: "NOSPACE" }] });
    expect(await cluster.post(1, "maintenance/alarm", { action: "ACTIVATE" })).toMatchObject({ code: 12 });
    await cluster.post(1, "kv/deleterange", { key: base64("a") });
    expect(await cluster.post(1, "maintenance/alarm")).not.toHaveProperty("alarms");
    await cluster.post(1, "maintenance/defragment");
    expect(cluster.node(1).status().groups["kv"]!.snapshotIndex).toBeGreaterThan(0);
  });

  test("takes transactions and requests up to its own limits, whatever the leader's are", async () => {
    const cluster = await EtcdNodes.start(3);
    const leader = (await cluster.leader()).id;
    const raised = (leader % 3) + 1;
    await cluster.stop(raised);
    await cluster.start(raised, { etcdMaxTxnOps: 1000, etcdMaxRequestBytes: "3MiB" });
    const txn = (count: number) => ({
      success: Array.from({ length: count }, (_, i) => ({ request_put: put(`${i}`) })),
    });
    const large = (bytes: number) => ({ key: base64("k"), value: base64("x".repeat(bytes)) });
    const errorOf = async (id: number, path: string, request: object) =>
      (await cluster.post(id, path, request))["message"];
    expect(await errorOf(leader, "kv/txn", txn(129))).toMatch(/too many operations/);
    expect(await errorOf(raised, "kv/txn", txn(1000))).toBeUndefined();
    expect(await errorOf(raised, "kv/txn", txn(1001))).toMatch(/too many operations/);
    expect(await errorOf(leader, "kv/put", large(2 << 20))).toMatch(/request is too large/);
    expect(await errorOf(raised, "kv/put", large(3_000_000))).toBeUndefined();
    expect(await errorOf(raised, "kv/put", large(3 << 20))).toMatch(/request is too large/);
  });

  test("says whether authentication is on, and spells a hash as a number", async () => {
    const open = await EtcdNodes.start(1);
    await open.post(1, "kv/put", put("k"));
    expect(Object.keys(await open.post(1, "auth/status"))).toEqual(["header"]);
    const hashed = { hash: expect.any(Number), compact_revision: "-1", hash_revision: "2" };
    expect(await open.post(1, "maintenance/hashkv")).toMatchObject(hashed);
    const password = "the secret of the nodes";
    const secured = await EtcdNodes.start(1, { secret: password });
    const { token } = await secured.post(1, "auth/authenticate", { name: "root", password });
    expect(await secured.post(1, "auth/status", {}, token)).toMatchObject({ enabled: true });
  });

  test("refuses calls beyond its bound until earlier ones have ended", async () => {
    const { wait } = bounded({ wait: (promise: Promise<unknown>, _call: unknown) => promise }, 2);
    const calls = [wait(Promise.resolve(), callOf()), wait(Promise.reject(new Error("failed")), callOf())];
    await expect(wait(Promise.resolve(), callOf())).rejects.toThrow("etcdserver: too many requests");
    await Promise.allSettled(calls);
    await Promise.all([wait(Promise.resolve(), callOf()), wait(Promise.resolve(), callOf())]);
  });

  test("lists the URLs of all members, also of those that are down or have changed", async () => {
    const cluster = await EtcdNodes.start(3);
    const urls = [1, 2, 3].map((id) => cluster.url(id));
    const expectUrls = (id: number, expected: string[]) =>
      until(
        WAIT_MS,
        `node ${id} lists ${expected.join()}`,
        async () => (await urlsOn(cluster, id)).join() === expected.join(),
      );
    for (const id of [1, 2, 3]) await expectUrls(id, urls);
    await cluster.stop(3);
    await cluster.stop(1);
    await cluster.start(1);
    await expectUrls(1, urls);
    await cluster.start(3, { etcdUrl: "http://localhost:1" });
    await expectUrls(2, urls.with(2, "http://localhost:1"));
    await cluster.stop(3);
    await cluster.nodes.start(3);
    await expectUrls(2, urls.with(2, ""));
  });

  // A limited user's login would wait for a majority, by which time the node has met its peers.
  test("lists the URLs of all members to root if it starts alone, but not after a restore", async () => {
    const secret = "the secret of the nodes";
    const cluster = await EtcdNodes.start(3, { secret });
    const urls = [1, 2, 3].map((id) => cluster.url(id));
    const urlsForRoot = async (nodes: EtcdNodes): Promise<string[]> => {
      const { token } = await nodes.post<{ token: string }>(1, "auth/authenticate", { name: "root", password: secret });
      const { members } = await nodes.post<MemberList>(1, "cluster/member/list", { linearizable: true }, token);
      return members.flatMap(({ clientURLs = [] }) => clientURLs);
    };
    await until(WAIT_MS, "node 1 lists all URLs", async () => (await urlsForRoot(cluster)).length === 3);
    await cluster.node(1).clerk.put("k", "v");
    for (const id of [3, 2, 1]) await cluster.stop(id);
    const backup = await collect(backupFromDirectory(join(cluster.nodes.dataDir, "node-1")));
    await cluster.start(1);
    expect(await urlsForRoot(cluster)).toEqual(urls);

    const restored = await EtcdNodes.prepare(3, { secret });
    await restore(backup, { dataDir: restored.nodes.dataDir, nodes: restored.nodes.addresses });
    await restored.start(1);
    expect(await urlsForRoot(restored)).toEqual([restored.url(1)]);
  });

  test("lists a learner, with the cluster id that a restore has changed", async () => {
    const old = await EtcdNodes.start(1);
    const before = (await listOn(old, 1)).header.cluster_id;
    const cluster = await EtcdNodes.prepare(2);
    const { addresses, dataDir } = cluster.nodes;
    const nodes = addresses.slice(0, 1);
    await restore(await collect(old.node(1).backup()), { dataDir, nodes });
    const first = await cluster.start(1, { join: true });
    await cluster.start(2, { join: true });
    expect(await listOn(cluster, 2)).toMatchObject({ code: 14 });
    await first.members.add(addresses[1]!, { learner: true });
    const list = await until(WAIT_MS, "node 2 is listed", async () => {
      const found = await listOn(cluster, 2);
      return "members" in found && found.members[1]?.isLearner === true && found;
    });
    expect(list.members).toMatchObject([{ name: "node-1" }, { name: "node-2", clientURLs: [cluster.url(2)] }]);
    expect(list.header.cluster_id).toBe((await listOn(cluster, 1)).header.cluster_id);
    expect(list.header.cluster_id).not.toBe(before);
    expect(await cluster.post(2, "maintenance/status")).toMatchObject({ isLearner: true, leader: "1" });
  });

  test("loads its code only if it is set, and lets the process exit after the node has closed", async () => {
    const folder = scratch();
    const hook = `import { writeSync } from "node:fs";
      export const load = (url, context, next) => (writeSync(1, url + "\\n"), next(url, context));`;
    const program = `import { writeSync } from "node:fs";
      import { register } from "node:module";
      register("./hook.mjs", import.meta.url);
      const { startNode } = await import(${JSON.stringify(BUILT_SERVER)});
      for (const etcdPort of [undefined, 0]) {
        const node = await startNode({ nodes: "127.0.0.1:0", myid: 1, enableDataPersistence: false, etcdPort });
        await node.clerk.put("k", "v");
        await node.close();
        writeSync(1, process.moduleLoadList.join() + "CLOSED");
      }`;
    writeFileSync(join(folder, "hook.mjs"), hook);
    writeFileSync(join(folder, "main.mjs"), program);
    const { stdout } = await promisify(execFile)(process.execPath, [join(folder, "main.mjs")]);
    const [without, withPort] = stdout.split("CLOSED");
    // The chunk of etcd/ is named "etcd-" and a hash. A chunk of server/, such as "etcd-file-", may begin alike.
    for (const name of [/\/esm\/etcd-[\w-]{8}\.js/, /protobufjs/, /NativeModule http2/]) {
      expect([name.test(without!), name.test(withPort!)], name.source).toEqual([false, true]);
    }
  });
});

interface MemberList {
  readonly header: { readonly cluster_id: string };
  readonly members: readonly { name: string; clientURLs?: string[]; isLearner?: boolean }[];
}

const WAIT_MS = 30_000;
const listOn = (cluster: EtcdNodes, id: number) => cluster.post<MemberList>(id, "cluster/member/list");
const urlsOn = async (cluster: EtcdNodes, id: number) =>
  (await listOn(cluster, id)).members.map(({ clientURLs = [] }) => clientURLs.join());

import { describe, expect, test } from "vitest";

import { bounded } from "../../etcd/front.js";
import { base64, EtcdNodes } from "../harness/process/etcd-nodes.js";
import { callOf } from "../harness/sim/etcd-story.js";

const put = (key: string): object => ({ key: base64(key), value: base64("value") });

describe("a node's port for etcd's API", () => {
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

  test("says why it cannot serve at cluster version 1", async () => {
    const warnings: string[] = [];
    const ignore = (): void => {};
    const warn = (_details: object, text: string): void => void warnings.push(text);
    const logger = { debug: ignore, info: ignore, warn, error: ignore };
    const cluster = await EtcdNodes.start(1, { maxClusterVersion: 1, logger });
    expect(warnings).toContainEqual(expect.stringMatching(/etcdPort is set, but maxClusterVersion is 1/));
    for (const path of ["kv/put", "kv/range"]) {
      expect((await cluster.post(1, path, put("k")))["message"]).toMatch(/cluster version 2/);
    }
    expect(cluster.node(1).status().groups["kv"]!.store!.revision).toBe(0);
  });

  test("refuses calls beyond its bound until earlier ones have ended", async () => {
    const { wait } = bounded({ wait: (promise: Promise<unknown>, _call: unknown) => promise }, 2);
    const calls = [wait(Promise.resolve(), callOf()), wait(Promise.reject(new Error("failed")), callOf())];
    await expect(wait(Promise.resolve(), callOf())).rejects.toThrow("etcdserver: too many requests");
    await Promise.allSettled(calls);
    await Promise.all([wait(Promise.resolve(), callOf()), wait(Promise.resolve(), callOf())]);
  });
});

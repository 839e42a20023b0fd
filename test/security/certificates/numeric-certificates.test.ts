// @module-tag slow

// In a cluster with TLS and no secret, only a numeric name marks a node's certificate. These tests give such a name to
// a member of staff, and walk the procedures in which a real node has an id that the called node does not know.

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { connect, startNode, type KvNode, type NodeAddress, type NodeOptions } from "../../../server/index.js";
import { collect } from "../../harness/backups.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { testVariants } from "../../harness/runner/variants.js";
import { until } from "../../harness/waiting.js";
import { Authority } from "../../transport/certificates.js";
import { closed, DENIED } from "../etcd-scene.js";
import { PemFiles, recorder } from "./pem-files.js";

const WAIT_MS = 60_000;
const STAFF = "48213";
const NO_SUCH_NODE = "but this cluster has no such node";
const authority = new Authority("the company's");

const textOf = ({ host, port }: Omit<NodeAddress, "id">): string => `${host}:${port}`;
const clientAs = (name: string, ...nodes: Omit<NodeAddress, "id">[]) =>
  closed(connect(nodes.map(textOf).join(), { tls: authority.issue(name), runtime: stallFreeRuntime() }));
const isCurrent = (node: KvNode): boolean => Object.values(node.status().groups).every(({ isCaughtUp }) => isCaughtUp);

/** Returns an address for each id, and a function that starts the node with that id. */
async function machines(ids: number[], common: Partial<NodeOptions> = {}) {
  const all = (await addresses(ids.length)).map((address, i) => ({ ...address, id: ids[i] }));
  const dataDir = scratch();
  const at = (id: number): NodeAddress => all.find((node) => node.id === id);
  const start = async (myid: number, known: number[], options: Partial<NodeOptions> = {}): Promise<KvNode> => {
    const own = { nodes: known.map(at), myid, dataDir, tls: authority.issue(String(myid)) };
    return closed(await startNode({ ...own, runtime: stallFreeRuntime(), ...common, ...options }));
  };
  return { at, start };
}

async function expectNothingFor(name: string, address: NodeAddress): Promise<void> {
  const client = clientAs(name, address);
  const calls = [
    () => client.clerk.get("payroll"),
    () => client.clerk.put("payroll", "0"),
    () => collect(client.backup()),
    () => client.users.list(),
    () => client.members.remove(address.id),
  ];
  for (const call of calls) await expect(call()).rejects.toThrow(NO_SUCH_NODE);
}

describe("a numeric certificate that is no node's gets no keys, backups or operator's calls", () => {
  test("on either port, even if the cluster is empty and default has every right", async () => {
    const cluster = await EtcdNodes.start(1, { tls: authority.issue("1", "kv1") });
    const [address] = cluster.nodes.addresses;
    const etcdAs = (...names: string[]) =>
      closed(new EtcdClient({ port: cluster.port(1), tls: { ...authority.issue(...names), servername: "kv1" } }));
    await etcdAs("1").call("range", { key: "payroll" });

    await expectNothingFor(STAFF, address);
    await expect(etcdAs(STAFF).call("range", { key: "payroll" })).rejects.toMatchObject(DENIED);

    // Another name in the certificate still counts.
    const { users } = clientAs("1", address);
    await users.remove("default");
    await users.set("ann", { read: ["ann/"] });
    const ann = closed(connect(textOf(address), { tls: authority.issue(STAFF, "ann") }));
    expect(await ann.clerk.get("ann/a")).toBe("");
    await expect(ann.clerk.get("payroll")).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    await etcdAs(STAFF, "ann").call("range", { key: "ann/a" });
    await expect(etcdAs(STAFF, "ann").call("range", { key: "payroll" })).rejects.toMatchObject(DENIED);
  });

  test("through a node that waits to be added, until a member's certificate adds it", async () => {
    const id = Number(STAFF);
    const { at, start } = await machines([1, 2, id]);
    const alone = await start(1, [1]);
    await alone.clerk.put("payroll", "5000");
    await alone.close();
    // An id in the nodes setting would be known.
    await start(1, [1, 2], { join: true });
    const { logger, linesWith } = recorder();
    const files = new PemFiles(authority.issue(STAFF));
    const joiner = await start(id, [1, id], { join: true, logger, tls: files.setting });
    await until(WAIT_MS, "the node logs its command", () => linesWith("kvraft member add").length > 0);
    expect(linesWith("kvraft member add")).toEqual([expect.stringContaining("of a member or an operator set")]);
    expect(linesWith(files.setting.certFile)).toEqual([]);

    const briefly = { timeoutMs: 1000 };
    const calls = [
      joiner.clerk.get("payroll", briefly),
      collect(joiner.backup(briefly)),
      joiner.members.add(at(id), briefly),
      clientAs(STAFF, at(id)).clerk.get("payroll", briefly),
    ];
    expect((await Promise.allSettled(calls)).map(({ status }) => status)).toEqual(calls.map(() => "rejected"));
    await expectNothingFor(STAFF, at(1));

    await clientAs("1", at(1)).members.add(at(id));
    expect(await joiner.clerk.get("payroll")).toBe("5000");
    expect(await clientAs(STAFF, at(1)).clerk.get("payroll")).toBe("5000");
  });

  test("unless tls.nodeName says that it is a node's", async () => {
    const { at, start } = await machines([1]);
    await start(1, [1], { tls: { ...authority.issue("1"), nodeName: "{id}" } });
    expect(await clientAs("7", at(1)).users.list()).toHaveLength(1);
  });
});

describe("nodes with new ids join, leave and move shards under TLS", () => {
  testVariants(ENGINE_NAMES)("a member that has missed the change of all others catches up (%s)", async (engine) => {
    const { at, start } = await machines([1, 2, 3, 6, 7], { engine });
    const founders = await Promise.all([1, 2, 3].map((id) => start(id, [1, 2, 3])));
    await until(WAIT_MS, "the cluster has formed", () => founders.every((node) => node.status().clusterIdentity));
    // The operator keeps using the certificate of node 1 after its removal.
    const operator = clientAs("1", at(1), at(2));
    await operator.clerk.put("k", "before");
    await founders[2].close();

    for (const id of [6, 7]) {
      await start(id, [1, id], { join: true });
      await operator.members.add(at(id));
    }
    for (const id of [1, 2]) await operator.members.remove(id);
    await operator.clerk.put("k", "after");

    const returned = await start(3, [1, 2, 3]);
    expect(await returned.clerk.get("k")).toBe("after");
    await until(WAIT_MS, "node 3 has caught up", () => isCurrent(returned));
    expect(await clientAs("7", at(3)).clerk.get("k")).toBe("after");
    await expectNothingFor(STAFF, at(3));
  });

  test("a node that was removed while it was down learns of that", async () => {
    const { at, start } = await machines([1, 2, 4]);
    await Promise.all([1, 2].map((id) => start(id, [1, 2])));
    const operator = clientAs("1", at(1));
    await operator.clerk.put("k", "v");
    const added = await start(4, [1, 4], { join: true });
    await operator.members.add(at(4));
    await added.close();
    await operator.members.remove(4);

    const returned = await start(4, [1, 4], { join: true });
    await new Promise((resolve) => returned.once("removed", resolve));
    expect((await operator.members.list()).members).toHaveLength(2);
  });

  test("shards move between groups whose ids differ, also after a restart", async () => {
    const { at, start } = await machines([1, 11, 21]);
    const startAll = () => Promise.all([1, 11, 21].map((id) => start(id, [id], { clusterId: `c${id}` })));
    const clientOf = (name: string, id: number) =>
      closed(connect(textOf(at(id)), { tls: authority.issue(name), clusterId: `c${id}`, runtime: stallFreeRuntime() }));
    const nodes = await startAll();
    const operator = clientOf("1", 1);
    await operator.shards.init({ count: 4 });
    await operator.shards.join("east", textOf(at(11)), { clusterId: "c11" });
    const keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for (const key of keys) await operator.clerk.put(`${key}/k`, key);
    await operator.shards.join("west", textOf(at(21)), { clusterId: "c21" });
    await operator.users.remove("default");

    await Promise.all(nodes.map((node) => node.close()));
    const [home] = await startAll();
    await operator.shards.leave("east");
    for (const { clerk } of [home, operator, clientOf("21", 1)]) {
      expect(await Promise.all(keys.map((key) => clerk.get(`${key}/k`)))).toEqual(keys);
    }
    expect((await collect(operator.backup())).length).toBeGreaterThan(0);
    for (const id of [1, 21]) await expect(clientOf(STAFF, id).users.list()).rejects.toThrow(NO_SUCH_NODE);
  });
});

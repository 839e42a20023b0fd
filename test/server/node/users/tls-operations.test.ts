// @module-tag slow

// With TLS, the certificate decides whether a caller is a peer, an operator or an ordinary user.

import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, type KvClient, type NodeOptions } from "../../../../server/index.js";
import { connectTo } from "../../../../transport/index.js";
import { TestNodes } from "../../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../../harness/process/stalls.js";
import { Sum } from "../../../harness/sim/sum.js";
import { until } from "../../../harness/waiting.js";
import { Authority } from "../../../transport/certificates.js";

const WAIT_MS = 30_000;
const NOT_PERMITTED = { code: "NOT_PERMITTED" };

/** Starts three nodes with the default election timeout, the operator "ada" and the ordinary user "web". */
async function startCluster(settings: Partial<NodeOptions> = {}) {
  const authority = new Authority("ca");
  const nodes = await TestNodes.prepare(3, { electionTimeout: undefined, ...settings });
  await Promise.all([1, 2, 3].map((id) => nodes.start(id, { tls: authority.issue(String(id)) })));
  const as = (name: string): KvClient => {
    const client = connect({ nodes: nodes.addresses, tls: authority.issue(name), runtime: stallFreeRuntime() });
    onTestFinished(() => client.close());
    return client;
  };
  await until(WAIT_MS, "the cluster has formed", () => nodes.all.every((node) => node.status().clusterIdentity));
  const { users } = as("1");
  await users.remove("default");
  await users.set("ada", { role: "operator" });
  await users.set("web", { read: [""], write: [""] });
  const expectPeersOnly = async (method: string, args: unknown): Promise<void> => {
    for (const name of ["ada", "web"]) {
      const link = { runtime: stallFreeRuntime(), clusterId: "kvraft", limits: { connectWaitMs: WAIT_MS } };
      const end = connectTo({ ...nodes.addresses[0]!, ...link, as: "client", tls: authority.issue(name) });
      onTestFinished(() => end.close());
      await expect(end.call(method, args)).rejects.toMatchObject({ code: "UNKNOWN_SERVICE" });
    }
  };
  return { nodes, operator: as("ada"), user: as("web"), expectPeersOnly };
}

test("with TLS, only an operator transfers leadership, which pauses the preference on every node", async () => {
  // All nodes are preferred, so the preference itself starts no transfer, however long the test takes.
  const { nodes, operator, user, expectPeersOnly } = await startCluster({ preferredLeaders: [1, 2, 3] });
  const paused = () => nodes.all.filter((node) => node.status().groups["kv"]!.preferencePausedMs).map(({ id }) => id);
  const leader = (await nodes.leader()).id;
  const target = (leader % 3) + 1;

  await expect(user.transferLeadership(target)).rejects.toMatchObject(NOT_PERMITTED);
  expect(await user.transferLeadership(leader)).toBe(leader);
  await expectPeersOnly("node/Preference.Pause", "kv");
  expect(paused()).toEqual([]);

  expect(await operator.transferLeadership(target)).toBe(target);
  await until(WAIT_MS, "every node pauses the preference", () => paused().length === 3);
  expect(await user.clerk.increment("n")).toBe(1);
});

test("with TLS, only an operator makes the first change of members, which seals the founders", async () => {
  const { nodes, operator, user, expectPeersOnly } = await startCluster();
  const isSealed = (id: number): boolean =>
    readFileSync(join(nodes.dataDir, `node-${id}`, "node.json"), "utf8").includes("firstGroups");

  await expect(user.members.remove(3)).rejects.toMatchObject(NOT_PERMITTED);
  await expectPeersOnly("node/Joining.Seal", "");
  expect([1, 2, 3].filter(isSealed)).toEqual([]);

  expect(await operator.members.remove(3)).toMatchObject({ isNew: true, members: [{ id: 1 }, { id: 2 }] });
  await until(WAIT_MS, "the remaining founders are sealed", () => [1, 2].every(isSealed));
  expect(await user.clerk.increment("n")).toBe(1);
});

test("with TLS, an ordinary user calls an open state machine, and no other group", async () => {
  const authority = new Authority("ca");
  const nodes = await TestNodes.prepare(1, { electionTimeout: undefined, groupSettings: { open: { isOpen: true } } });
  const stateMachines = { open: new Sum(), closed: new Sum() };
  const node = await nodes.start(1, { tls: authority.issue("1"), stateMachines });
  const as = (name: string): KvClient => {
    const client = connect({ nodes: nodes.addresses, tls: authority.issue(name), runtime: stallFreeRuntime() });
    onTestFinished(() => client.close());
    return client;
  };
  await until(WAIT_MS, "the cluster has formed", () => node.status().clusterIdentity);
  await as("1").users.set("default", { read: [""], write: [""] });
  await as("1").users.set("web", { read: ["web/"] });

  const user = as("web");
  expect([await user.rsm("open").submit(2), await user.rsm("open").query("total")]).toEqual([2, 2]);
  await expect(user.rsm("closed").submit(1)).rejects.toThrow("groupSettings.closed.isOpen");
  await expect(user.rsm("kv").query("secret")).rejects.toThrow("is a key/value group");
  expect(() => user.rsm("users")).toThrow('must not be "users"');

  await as("1").users.remove("web");
  await expect(as("web").rsm("open").submit(1)).rejects.toMatchObject({ code: "REFUSED" });
  expect([stateMachines.open.total, stateMachines.closed.total]).toEqual([2, 0]);
});

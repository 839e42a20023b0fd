// @module-tag slow

import { expect, test } from "vitest";

import { connect, type ClientOptions, type KvClient } from "../../../server/index.js";
import { addresses, TestNodes } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";

const SECRET = "a secret of many bytes";

async function errorOf(call: Promise<unknown>): Promise<unknown> {
  return call.then(
    (value) => `no error, but ${String(value)}`,
    (error: unknown) => error,
  );
}

test("a timeout lists the nodes that were tried and the last reply of each", async () => {
  const nodes = await TestNodes.start(3);
  await nodes.node(1).clerk.put("k", "begun");
  for (const id of [1, 2, 3]) await nodes.stop(id);
  await nodes.start(1);
  await using client = connect({ nodes: nodes.addresses, runtime: stallFreeRuntime() });
  const lastReplies = nodes.addresses.map(({ id, port }) => ({
    server: `node ${id} (127.0.0.1:${port})`,
    reply: id === 1 ? "knows no leader" : `cannot connect: connect ECONNREFUSED 127.0.0.1:${port}`,
  }));
  const error = await errorOf(client.clerk.put("k", "v", { timeoutMs: 500 }));
  expect(error).toMatchObject({ code: "TIMEOUT", lastReplies });
  const words = lastReplies.map(({ server, reply }) => `${server}: ${reply}`).join("; ");
  expect((error as Error).message).toBe(`put did not finish within 500 ms. ${words}`);
});

test("if the cluster was never reached, calls without a timeout fail with the reason", async () => {
  await using client = connect({ nodes: await addresses(2), connectTimeoutMs: 200, runtime: stallFreeRuntime() });
  expect(await errorOf(client.clerk.get("k"))).toMatchObject({
    code: "UNAVAILABLE",
    message: expect.stringMatching(
      /^no node can be reached. node 1 .* ECONNREFUSED .*; node 2 .* ECONNREFUSED/,
    ) as string,
  });
});

test.each<[string, Partial<ClientOptions>, RegExp]>([
  ["secret", { secret: "another secret, as long" }, /secret/],
  ["no secret", {}, /secret/],
  ["cluster id", { secret: SECRET, clusterId: "other" }, /belongs to cluster "kvraft"/],
])("a cluster that permanently refuses a client: %s", async (_what, options, message) => {
  const nodes = await TestNodes.prepare(3, { secret: SECRET });
  await Promise.all([nodes.start(1), nodes.start(2)]);
  // One node is down, which must not hide the refusal.
  const clients: KvClient[] = [1, 2].map(() => connect({ nodes: nodes.addresses, ...options }));
  const refused = { code: "REFUSED", message: expect.stringMatching(message) as string };
  expect(await errorOf(clients[0]!.clerk.put("k", "v"))).toMatchObject({ ...refused, maybeApplied: false });
  expect(await errorOf(clients[1]!.ready({ timeoutMs: 60_000 }))).toMatchObject(refused);
  await Promise.all(clients.map((client) => client.close()));
});

test("a node that all peers refuse reports that to its own clients", async () => {
  const nodes = await TestNodes.prepare(3);
  const [outsider] = await Promise.all([nodes.start(1, { engine: "paxos" }), nodes.start(2), nodes.start(3)]);
  expect(await errorOf(outsider.clerk.get("k"))).toMatchObject({
    code: "REFUSED",
    message: expect.stringMatching(/engine/) as string,
  });
});

test("the client of a custom state machine waits for a leader, as the Clerk does", async () => {
  const machines = () => ({ stateMachines: { none: { apply() {}, query() {}, snapshot: () => [], restore() {} } } });
  // A single node may elect itself before its start resolves. One of two has no leader until the other starts.
  const nodes = await TestNodes.prepare(2, { groups: [] });
  const node = await nodes.start(1, machines());
  expect(node.leaderOf("none")).toBeNull();
  // Only the leader can read, so the second node's election timeout is long.
  const [result] = await Promise.all([
    node.rsm("none").read(() => "led"),
    nodes.start(2, { ...machines(), electionTimeout: 30_000 }),
  ]);
  expect(result).toBe("led");

  const more = await TestNodes.prepare(3, { groups: [] });
  const lonely = await more.start(1, machines());
  expect(await errorOf(lonely.rsm("none").read(() => 1, { timeoutMs: 100 }))).toMatchObject({
    code: "TIMEOUT",
    message: "read did not finish within 100 ms. this node: knows no leader",
  });
});

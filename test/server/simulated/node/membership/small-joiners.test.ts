// @module-tag slow

import { expect, test } from "vitest";

import { resolveNode } from "../../../../../server/config/config.js";
import { memoryCapacityOf } from "../../../../../server/config/state-limits.js";
import type { KvClient } from "../../../../../server/index.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

const VALUE = "x".repeat(30_000);
const groups = ["kv", "other"];

/** Three nodes hold `VALUE` in each of two groups. */
function story(tell: (cluster: NodeCluster, client: KvClient) => Promise<void>): Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    for (const group of groups) await cluster.node(1).clerkOf(group).put("k", VALUE);
    await cluster.runtime.clock.sleep(500);
    await tell(cluster, cluster.connect());
  };
  return withNodes(run, { spares: 1, settings: { groups } });
}

async function expectRefusals(cluster: NodeCluster, { members }: KvClient, message: RegExp): Promise<void> {
  const node = cluster.addressOf(4);
  const refusal = { code: "NODE_TOO_SMALL", message: expect.stringMatching(message) };
  for (const dryRun of [true, false]) {
    await expect(members.add(node, { dryRun })).rejects.toMatchObject(refusal);
    await expect(members.replace(3, node, { dryRun })).rejects.toMatchObject(refusal);
  }
  for (const own of cluster.ids) {
    await expect(cluster.node(own).members.add(node, { learner: true })).rejects.toMatchObject(refusal);
  }
  expect(await members.list()).toMatchObject({ generation: 0 });
}

test("a node whose memory holds one group, but not both, is refused until it has more", () =>
  story(async (cluster, client) => {
    await cluster.join(4, { maxStateBytes: 20_000 });
    await expectRefusals(cluster, client, /memory for 40000 bytes of state, .* hold 6\d{4}; .*maxStateBytes/);
    cluster.crash(4);
    await cluster.join(4, { maxStateBytes: 40_000 });
    expect(cluster.node(4).status().memberState).toBe("waiting");
    await client.members.add(cluster.addressOf(4));
    await cluster.until(() => cluster.node(4).status().memberState === "member");
  }));

test("a node whose disk is too small is refused until it has room", () =>
  story(async (cluster, client) => {
    const { faults } = cluster.machine(4).disk;
    faults.capacityBytes = 50_000;
    await cluster.join(4);
    await expectRefusals(cluster, client, /has 4\d{4} bytes of disk space, .* need 6\d{4}; free some space/);
    faults.capacityBytes = 500_000;
    await client.members.add(cluster.addressOf(4));
    expect(kvOf(cluster, 4).store?.keys).toBe(1);
  }));

test("a cluster that is over its limit accepts a node with the same limit", () =>
  story(async (cluster, { members }) => {
    for (const id of cluster.ids) cluster.crash(id);
    await Promise.all(cluster.ids.map((id) => cluster.start(id, { maxStateBytes: 20_000 })));
    await cluster.join(4, { maxStateBytes: 20_000 });
    await cluster.until(() => cluster.ids.every((id) => kvOf(cluster, id).store?.keys === 1));
    expect(await members.add(cluster.addressOf(4))).toMatchObject({ isNew: true });
  }));

test("the capacity follows the heap, which also bounds a maxStateBytes that is set too high", () => {
  const MIB = 1 << 20;
  const capacity = (settings: object): number => {
    const config = resolveNode({ nodes: "1=127.0.0.1:1", myid: 1, groups, ...settings });
    return memoryCapacityOf(config, { heapBytes: 128 * MIB }).heapBytes;
  };
  expect([capacity({}), capacity({ maxStateBytes: 1024 * MIB })]).toEqual([32 * MIB, 96 * MIB]);
});

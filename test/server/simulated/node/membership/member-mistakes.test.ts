// @module-tag slow

import { expect, test } from "vitest";

import type { KvClient } from "../../../../../server/index.js";
import { checkNode } from "../../../../../server/admin/cluster-members.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

/** The default of the command line. */
const LIMITS = { timeoutMs: 5000, wait: false };

function story(tell: (cluster: NodeCluster, client: KvClient) => Promise<void>): Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    const client = cluster.connect();
    await client.clerk.put("k", "a");
    await cluster.join(4);
    await tell(cluster, client);
  };
  return withNodes(run, { spares: 2, settings: { heartbeatInterval: 200, electionTimeout: 600 } });
}

test("the corrected command after a mistyped address is not held back", () =>
  story(async (cluster, { members }) => {
    for (let typos = 0; typos < 2; typos++) {
      await expect(members.add(cluster.addressOf(5), LIMITS)).rejects.toMatchObject({ code: "NODE_UNREACHABLE" });
    }
    expect(await members.add(cluster.addressOf(4), LIMITS)).toMatchObject({ isNew: true });
  }));

test("while a member is silent, a mistyped address gets its reason, and a change follows its dry run", () =>
  story(async (cluster, { members }) => {
    const silent = (await cluster.leader("users", [1, 2, 3])).id === 3 ? 2 : 3;
    cluster.isolate(silent);
    cluster.isolate(5);
    const typo = members.replace(silent, cluster.addressOf(5), LIMITS);
    await expect(typo).rejects.toMatchObject({ code: "NODE_UNREACHABLE" });
    for (const dryRun of [true, false]) {
      expect(await members.add(cluster.addressOf(4), { ...LIMITS, dryRun })).toMatchObject({ isNew: true });
    }
  }));

test("a learner takes the place of a dead voter", () =>
  story(async (cluster, { members }) => {
    await members.add(cluster.addressOf(4), { learner: true });
    cluster.crash(3);
    const elsewhere = members.replace(3, { ...cluster.addressOf(5), id: 4 });
    await expect(elsewhere).rejects.toMatchObject({ code: "MEMBER_EXISTS" });
    await expect(members.replace(3, cluster.addressOf(2))).rejects.toMatchObject({ code: "MEMBER_EXISTS" });
    await members.replace(3, cluster.addressOf(4));
    expect((await members.list()).members).toMatchObject([1, 2, 4].map((id) => ({ id, role: "voter" })));
  }));

test("adding a member that has lost its disk is refused, and the advised replacement gives it the data", () =>
  story(async (cluster, client) => {
    cluster.crash(3);
    const node = await cluster.join(3, { dataDir: "/new" });
    await expect(client.members.add(cluster.addressOf(3))).rejects.toThrow('run "kvraft member replace 3"');
    await client.members.replace(3);
    expect((await client.members.list()).members).toMatchObject([1, 2, 3].map((id) => ({ id, role: "voter" })));
    cluster.crash(1);
    expect(await node.clerk.get("k")).toBe("a");
  }));

test("a change without a majority names the way out", () =>
  story(async (cluster, { members }) => {
    for (const id of [2, 3]) cluster.crash(id);
    await cluster.runtime.clock.sleep(2000);
    await expect(members.remove(3, LIMITS)).rejects.toMatchObject({
      maybeApplied: false,
      message: expect.stringContaining("kvraft backup FILE --from-dir DIR"),
    });
  }));

test.each(["4=host", "4=host:port", "4=:7001"])("the error for the node %s shows the form that is needed", (node) => {
  expect(() => checkNode(node)).toThrow(`such as "4=10.0.0.4:7001", not "${node}"`);
});

// @module-tag slow

import { expect, test, vi } from "vitest";

import { addressText } from "../../../../../server/config/address-text.js";
import { NODE_GROUP } from "../../../../../server/config/settings.js";

import { writeRestoredIdentity } from "../../../../../server/offline/restored-identity.js";
import type { Logger } from "../../../../../server/index.js";
import { Identity } from "../../../../../server/node/identity/identity.js";
import { Peers } from "../../../../../server/node/peers/peers.js";
import { JOINING_SERVICE } from "../../../../../server/protocol/standing.js";
import { CLUSTER_VERSION } from "../../../../../service/internal.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { beginWithMajority } from "../../../../harness/old-founders.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { story, untilRemoved } from "./join-story.js";

function recorder(): { lines: string[]; logger: Logger } {
  const lines: string[] = [];
  const keep = (_: unknown, text: string): void => void lines.push(text);
  return { lines, logger: { debug: () => {}, info: keep, warn: keep, error: keep } };
}

/** Waits until node `id` has stopped, and returns the error's code. */
async function failureOf(cluster: NodeCluster, id: number): Promise<unknown> {
  await cluster.until(() => cluster.failures.some((failure) => failure.id === id));
  return (cluster.failures.splice(0).find((failure) => failure.id === id)!.error as { code?: string }).code;
}

/** Waits until node `id` has committed a list in which it votes with its present directory. */
function untilVoter(cluster: NodeCluster, id: number): Promise<void> {
  return cluster.until(() => {
    const { generation, members } = cluster.node(id).groupOf("kv").raft.members().committed;
    return generation > 0 && members.some((member) => member.id === id && member.isVoter);
  });
}

describeVariants(["raft", "paxos"] as const)("%s", (engine) => {
  const settings = { engine };

  test(
    "the status of an added node goes through catching-up to member, and reading it changes no state",
    story(
      async (cluster, members) => {
        const joiner = await cluster.join(4);
        const shown = new Set([joiner.status().memberState]);
        const adding = members.add({ ...cluster.addressOf(4), id: 4 });
        await cluster.until(() => shown.add(joiner.status().memberState).has("member"));
        await adding;
        expect([...shown]).toEqual(["waiting", "catching-up", "member"]);

        const observe = vi.spyOn(Identity.prototype, "observe");
        joiner.status();
        expect(observe).not.toHaveBeenCalled();
        observe.mockRestore();
      },
      { settings },
    ),
  );

  test(
    "replaceLostData needs only a majority, and may stay set",
    story(
      async (cluster, _members, clerk) => {
        for (const id of [4, 5]) cluster.crash(id);
        const again = { dataDir: "/new", replaceLostData: true };
        await cluster.start(4, again);
        await untilVoter(cluster, 4);
        cluster.crash(4);
        await cluster.start(4, again);
        cluster.crash(1);
        await clerk.append("k", "b");
        await cluster.until(() => kvOf(cluster, 4).store!.revision === 2);
        expect(cluster.failures).toEqual([]);
      },
      { settings, nodes: 5, spares: 0 },
    ),
  );

  test(
    "a node that lags follows a leader that has taken over a known id at a new address",
    story(
      async (cluster, members, clerk) => {
        // The node that is replaced still runs, and leads the group that takes the request.
        await (await cluster.leader("users")).transferLeadership("users", 2);
        const removed = untilRemoved(cluster.node(2));
        cluster.crash(5);
        const successor = await cluster.join(6, { myid: 2 });
        await members.replace(2, { ...cluster.addressOf(6), id: 2 });
        await removed;
        await clerk.append("k", "b");
        const leader = successor.leaderOf("kv") as number;
        if (leader !== 2) await cluster.node(leader).transferLeadership("kv", 2);
        await cluster.start(5);
        await cluster.until(() => kvOf(cluster, 5).store!.revision === 2);
        expect(successor.leaderOf("kv")).toBe(2);
      },
      { settings, nodes: 5, spares: 1 },
    ),
  );

  test(
    "a node that was down catches up from members none of which it knows",
    story(
      async (cluster, members, clerk) => {
        cluster.crash(3);
        await Promise.all([cluster.join(4), cluster.join(5)]);
        await members.add(cluster.addressOf(4));
        await members.add(cluster.addressOf(5));
        for (const id of [1, 2]) {
          await members.remove(id);
          cluster.crash(id);
        }
        await clerk.append("k", "b");
        const late = await cluster.start(3);
        expect(await late.clerk.get("k")).toBe("ab");
        await cluster.until(() => String(late.status().peers.map(({ id }) => id)) === "4,5");
        cluster.crash(4);
        await clerk.append("k", "c");
      },
      { settings },
    ),
  );
});

test("the endpoint to a caller keeps its announced address, although a peer reports an outdated one later", async () => {
  using follow = vi.spyOn(Peers.prototype, "follow");
  await story(async (cluster) => {
    const peers = (follow.mock.contexts as Peers[]).find(({ myid }) => myid === 1)!;
    const toCaller = peers.callerEndOf(2, NODE_GROUP);
    const standing = () => toCaller.call(`${JOINING_SERVICE}.Standing`, []);
    const ofNode2 = { address: addressText(cluster.addressOf(2)) };
    expect(await standing()).toMatchObject(ofNode2);

    // A node that polls its peers ends with such a hint for each member that they list. Machine 4 is switched off.
    peers.hint({ id: 2, address: addressText(cluster.addressOf(4)) });
    expect(await standing()).toMatchObject(ofNode2);
  })();
});

test("nodes that join never begin a cluster, nor help another node to", () =>
  withNodes(async (cluster) => {
    const nodes = await Promise.all([cluster.join(1), cluster.join(2)]);
    await cluster.runtime.clock.sleep(3000);
    await cluster.start(3);
    await cluster.runtime.clock.sleep(3000);
    expect(nodes.map((node) => node.status().isAdmitted)).toEqual([false, false]);
    expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([0, 0, 0]);
    // The setting was a mistake, and leaves no trace.
    cluster.crash(1);
    await cluster.start(1);
    await cluster.connect().clerk.put("k", "v");
  }));

test(
  "a node that joins logs the command that adds it; the setting may stay, and nodes may change",
  story(
    async (cluster, members, clerk) => {
      const { lines, logger } = recorder();
      const own = cluster.node(1).clerk;
      await cluster.join(2, { logger });
      await cluster.until(() => lines.some((line) => line.includes("waits to be added")));
      const [one, two] = [1, 2].map((id) => `${cluster.addressOf(id).host}:7000`);
      expect(lines).toContain(
        `this node waits to be added; with KVRAFT_SECRET set, run: kvraft member add 2=${two} --nodes ${one}`,
      );
      await members.add(cluster.addressOf(2));
      await cluster.node(1).transferLeadership("kv", 2);
      expect(await own.get("k")).toBe("a");
      for (const id of [1, 2]) cluster.crash(id);
      await cluster.join(2, {}, [3]);
      await cluster.start(1, { nodes: [1, 3].map((id) => cluster.addressOf(id)) });
      await clerk.append("k", "b");
      expect(cluster.failures).toEqual([]);
    },
    { nodes: 1 },
  ),
);

test(
  "a longer list of nodes adds no member, and an empty node without join is told what to do",
  story(
    async (cluster, _members, clerk) => {
      const { lines, logger } = recorder();
      const nodes = [1, 2, 3].map((id) => cluster.addressOf(id));
      cluster.crash(1);
      await cluster.start(1, { nodes, logger });
      await clerk.append("k", "b");
      expect(lines.filter((line) => line.startsWith("nodes differs from the members"))).toHaveLength(1);
      await cluster.start(2, { nodes });
      expect(await failureOf(cluster, 2)).toBe("NOT_A_MEMBER");
      for (const id of [1, 2]) cluster.crash(id);
      await Promise.all([cluster.start(2, { nodes }), cluster.start(3, { nodes })]);
      expect(await failureOf(cluster, 2)).toBe("NOT_A_MEMBER");
      await cluster.runtime.clock.sleep(3000);
      expect(cluster.node(3).status().isAdmitted).toBe(false);
    },
    { nodes: 1 },
  ),
);

test(
  "a node that was removed while it was down learns that from its peers, at every start",
  story(async (cluster, members) => {
    cluster.crash(3);
    await members.remove(3);
    for (let start = 0; start < 2; start++) {
      expect(await untilRemoved(await cluster.start(3))).toMatch(/^node 3 was removed from the cluster/);
      cluster.crash(3);
    }
  }),
);

test(
  "a node that returns empty under its old id does not vote in its old place",
  story(async (cluster, members, clerk) => {
    await cluster.join(4);
    await members.add(cluster.addressOf(4));
    await members.remove(1);
    cluster.crash(1);
    // Only nodes 2 and 4 have this write. Then node 4 forgets it, and node 2 stops.
    cluster.crash(3);
    await clerk.append("k", "b");
    for (const id of [2, 4]) cluster.crash(id);
    const { lines, logger } = recorder();
    await Promise.all([cluster.start(3), cluster.join(4, { dataDir: "/new", logger })]);
    await cluster.runtime.clock.sleep(5000);
    expect([cluster.node(3).leaderOf("kv"), kvOf(cluster, 4).term]).toEqual([null, 0]);
    expect(lines.some((line) => line.includes("run: kvraft member replace 4 4="))).toBe(true);
    await cluster.start(2);
    await members.replace(4);
    expect(await cluster.node(4).clerk.get("k")).toBe("ab");
  }),
);

test(
  "two wiped founders do not bootstrap again beside members that are not in their list",
  story(async (cluster, members) => {
    await Promise.all([cluster.join(4), cluster.join(5)]);
    for (const id of [4, 5]) await members.add(cluster.addressOf(id));
    for (const id of [1, 2, 3]) cluster.crash(id);
    const wiped = await Promise.all([1, 2].map((id) => cluster.start(id, { dataDir: "/new" })));
    await cluster.until(() => new Set(cluster.failures.map(({ id }) => id)).size === 2);
    for (const { error } of cluster.failures) expect(error).toMatchObject({ code: "DATA_LOST" });
    expect(wiped.map((node) => node.status().isAdmitted)).toEqual([false, false]);
  }),
);

test(
  "a wiped sole founder that has bootstrapped again stops when the members call it",
  story(
    async (cluster, members) => {
      await Promise.all([cluster.join(2), cluster.join(3)]);
      for (const id of [2, 3]) await members.add(cluster.addressOf(id));
      cluster.crash(1);
      await cluster.start(1, { dataDir: "/new" });
      expect(await failureOf(cluster, 1)).toBe("DATA_LOST");
      expect(await cluster.node(2).clerk.get("k")).toBe("a");
    },
    { nodes: 1 },
  ),
);

test(
  "a node that the system group has dropped gives up the group that it still leads",
  story(async (cluster, members, clerk) => {
    await (await cluster.leader("kv")).transferLeadership("kv", 1);
    await (await cluster.leader("users")).transferLeadership("users", 2);
    const removed = untilRemoved(cluster.node(1));
    // Node 1 keeps its majority through node 3, and never hears of the change from node 2.
    cluster.cluster.cut([[1, 0]]);
    await members.remove(1, { wait: false });
    await removed;
    await clerk.append("k", "b");
  }),
);

test(
  "a dropped node gives up its group, although its system group has applied nothing since a restart",
  story(async (cluster, members) => {
    await (await cluster.leader("kv")).transferLeadership("kv", 3);
    await (await cluster.leader("users")).transferLeadership("users", 2);
    cluster.crash(1);
    cluster.cluster.cut([[1, 0]]);
    const node = await cluster.start(1);
    await (await cluster.leader("kv")).transferLeadership("kv", 1);
    await members.remove(1, { wait: false });
    expect(node.status().groups).toMatchObject({ kv: { role: "leader" }, users: { appliedIndex: 0 } });
    await cluster.runtime.clock.sleep(30_000);
    expect(node.status().isRemoved).toBe(true);
  }),
);

test("a founder that first starts after the members have changed takes its place", () =>
  withNodes(
    async (cluster) => {
      await beginWithMajority(cluster, [1, 2]);
      await cluster.join(4);
      const { clerk, members } = cluster.connect();
      await clerk.put("k", "a");
      await cluster.until(() => cluster.node(1).status().clusterVersion === CLUSTER_VERSION);
      await members.add(cluster.addressOf(4));
      await (await cluster.leader()).transferLeadership("kv", 4);
      await cluster.start(3);
      await cluster.until(() => kvOf(cluster, 3).store!.revision === 1);
      expect(cluster.node(3).leaderOf("kv")).toBe(4);
    },
    { spares: 1 },
  ));

test(
  "replaceLostData does not push out a member that is running",
  story(async (cluster) => {
    const { lines, logger } = recorder();
    const twin = await cluster.join(4, { myid: 2, replaceLostData: true, logger });
    await cluster.until(() => twin.status().isAdmitted || lines.some((line) => line.includes("node 2 is running")));
    expect(twin.status().isAdmitted).toBe(false);
  }),
);

test("a node of the cluster from before a restore stops no restored node, and an added node adopts the instance", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      await cluster.connect().clerk.put("k", "old");
      const members = cluster.ids.map((id) => ({ id, incarnation: `restored-${id}` }));
      for (const myid of [1, 2]) {
        cluster.crash(myid);
        const node = { clusterId: "kvraft", instanceId: "second", engine: "raft", myid, members };
        await writeRestoredIdentity(
          `/restored/node-${myid}`,
          { ...node, ends: {} },
          cluster.machine(myid).disk.mount(),
        );
      }
      await Promise.all([1, 2].map((id) => cluster.start(id, { dataDir: "/restored" })));
      const { clerk } = cluster.node(1);
      await clerk.put("k", "new");
      await cluster.runtime.clock.sleep(2000);
      expect(cluster.node(1).status().peers[1]!.error).toMatch(/restored cluster second/);
      cluster.crash(3);
      await cluster.start(3, { dataDir: "/new", replaceLostData: true });
      await untilVoter(cluster, 3);
      cluster.crash(3);
      await cluster.start(3, { dataDir: "/new" });
      cluster.crash(2);
      expect(await clerk.get("k")).toBe("new");
      expect(cluster.failures).toEqual([]);
    },
    { spares: 1 },
  ));

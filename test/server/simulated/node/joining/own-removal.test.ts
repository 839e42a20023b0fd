// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import type { MembersView } from "../../../../../consensus/index.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

const isReady = ({ connection }: { connection: string }): boolean => connection === "ready";

/** Runs `act` in the very step in which node `id`'s list `which` of the key/value group loses node 2. */
function onRemoval(cluster: NodeCluster, id: number, which: "latest" | "committed", act: () => void): Promise<void> {
  const { raft } = cluster.node(id).groupOf("kv");
  const isOut = (view: MembersView): boolean => view[which].members.every((member) => member.id !== 2);
  return new Promise((resolve) => {
    const unsubscribe = raft.onMembers(() => {
      if (!isOut(raft.members())) return;
      unsubscribe();
      act();
      resolve();
    });
  });
}

/** Node 1 proposes the removal of node 2 and loses power. It returns too slow to win the next election. */
const story = (engine: "raft" | "paxos", nodes: number, tell: (cluster: NodeCluster) => Promise<void>): Promise<void> =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk, members } = cluster.connect();
      await clerk.put("k", "a");
      // The first change records the incarnations, so that the removal is the only step of the second.
      await cluster.join(nodes + 1);
      await members.add(cluster.addressOf(nodes + 1), { learner: true });
      const leader = await cluster.leader("kv", cluster.ids);
      if (leader.id !== 1) await leader.transferLeadership("kv", 1);
      const slow = { electionTimeout: 5000 };
      for (const id of cluster.ids.slice(2)) {
        cluster.crash(id);
        await cluster.start(id, slow);
      }
      await cluster.until(() => cluster.running.every((node) => node.status().peers.every(isReady)));
      // Raft never sends a server its own removal, so there the entry dies with its leader.
      const crashed = onRemoval(cluster, engine === "paxos" ? 2 : 1, "latest", () =>
        queueMicrotask(() => cluster.crash(1, true)),
      );
      const removing = members.remove(2);
      await crashed;
      await cluster.runtime.clock.sleep(1);
      await cluster.start(1, slow);
      await tell(cluster);
      await removing;
      await cluster.until(() => cluster.node(2).status().isRemoved);
      cluster.crash(2);
      await clerk.append("k", "b");
      expect(await clerk.get("k")).toBe("ab");
      expect(cluster.failures).toEqual([]);
    },
    { nodes, spares: 1, settings: { engine } },
  );

testVariants(["raft", "paxos"] as const)(
  "%s: a leader that the system group has dropped still learns of a later change",
  (engine) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk, members } = cluster.connect();
        await clerk.put("k", "a");
        await Promise.all([cluster.join(2), cluster.join(3)]);
        // Node 2 takes over the system group, but never the key/value group.
        await members.replace(1, cluster.addressOf(2), { wait: false });
        cluster.node(2).groupOf("kv").fail(new Error("a bad disk"));
        // The group fails just after the node has reported that it has caught up.
        const status = cluster.node(2).status.bind(cluster.node(2));
        const report = vi.spyOn(cluster.node(2), "status").mockImplementation(() => {
          const { groups, ...rest } = status();
          return { ...rest, groups: { ...groups, kv: { ...groups["kv"], isCaughtUp: true, failure: null } } };
        });
        await cluster.until(() => status().groups["users"]?.members?.members.length === 1);
        report.mockRestore();
        await members.replace(2, cluster.addressOf(3));
        await cluster.until(() => cluster.node(1).status().isRemoved);
        expect(await cluster.node(3).clerk.get("k")).toBe("a");
      },
      { nodes: 1, spares: 2, settings: { engine } },
    ),
);

test("the successor of a sole founder wins its first election", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk, members } = cluster.connect();
      await clerk.put("k", "a");
      await cluster.join(2);
      await members.replace(1, cluster.addressOf(2));
      expect(kvOf(cluster, 2).term).toBe(2);
    },
    { nodes: 1, spares: 1 },
  ));

describe.each([2, 3])("with %i voters", (nodes) => {
  test("a Paxos leader that alone knows of its removal stays until the others know, also across a restart", () =>
    story("paxos", nodes, async (cluster) => {
      const others = cluster.running.flatMap(({ id }) => (id === 2 ? [] : id));
      await onRemoval(cluster, 2, "committed", () => others.forEach((id) => cluster.crash(id)));
      await cluster.runtime.clock.sleep(3000);
      expect(cluster.node(2).status()).toMatchObject({ isRemoved: false, isClosing: false });
      cluster.crash(2);
      await Promise.all([...cluster.ids.map((id) => cluster.start(id)), cluster.join(nodes + 1)]);
    }));

  test("a Raft server that wins the election during its removal hands over and leaves", () =>
    story("raft", nodes, (cluster) => cluster.until(() => cluster.node(2).leaderOf("kv") === 2)));
});

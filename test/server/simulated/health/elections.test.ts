// @module-tag slow

// The log and the metrics say why each election began, and count only real changes of the leader.

import { expect, test } from "vitest";

import { silentLogger } from "../../../../transport/index.js";
import { describeVariants, pinned } from "../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../harness/sim/node-story.js";

/** Returns the reasons that the nodes have counted, one for each election. */
async function countedReasons(nodes): Promise<string[]> {
  const text = (await Promise.all(nodes.map((node) => node.metrics()))).join("");
  const samples = text.matchAll(/^kvraft_election_reasons_total\{group="kv",reason="(\w+)"\} (\d+)/gm);
  return [...samples].flatMap(([, reason, count]) => Array(Number(count)).fill(reason)).sort();
}

async function leaderChanges(node): Promise<number> {
  return Number(/^kvraft_leader_changes_total\{group="kv"\} (\d+)/m.exec(await node.metrics())![1]);
}

describeVariants(["raft", "paxos"] as const)("%s", (engine) => {
  /** `tell` gets the leader's id, and the reasons that have been logged since the cluster settled. */
  function story(tell) {
    const logged: string[] = [];
    const info = ({ group, reason }, text) =>
      void (group === "kv" && text === "starting an election" && logged.push(reason));
    return withNodes(
      async (cluster) => {
        await cluster.startAll();
        await cluster.connect().clerk.put("k", "v");
        await cluster.runtime.clock.sleep(3000);
        expect(new Set(logged.splice(0))).toEqual(new Set(["timeout"]));
        await tell(cluster, (await cluster.leader()).id, logged);
      },
      { spares: 1, settings: { engine, measure: true, logger: { ...silentLogger, info } } },
    );
  }

  test.each([
    ["leader_crashed", (cluster, id) => cluster.crash(id)],
    ["timeout", (cluster, id) => cluster.crash(id, true)],
    ["transfer", (cluster, id) => cluster.node(id).transferLeadership("kv")],
  ])("an election has the reason %s", pinned("paxos"), (reason, depose) =>
    story(async (cluster, id, logged) => {
      const followers = cluster.running.filter((node) => node.id !== id);
      const before = await countedReasons(followers);
      await depose(cluster, id);
      await cluster.runtime.clock.sleep(5000);
      expect(new Set(logged)).toEqual(new Set([reason]));
      expect(await countedReasons(followers)).toEqual([...before, ...logged].sort());
    }),
  );

  test("only a Paxos leader needs an election for a new voter", () =>
    story(async (cluster, id, logged) => {
      await cluster.join(4);
      await cluster.connect().members.add(cluster.addressOf(4));
      await cluster.runtime.clock.sleep(1000);
      expect([...new Set(logged)]).toEqual(engine === "paxos" ? ["membership"] : []);
    }));

  test("a follower that finds its leader again emits events, but counts only a new term", () =>
    story(async (cluster, id) => {
      const follower = cluster.node((id % 3) + 1);
      const { term } = kvOf(cluster, id);
      const before = await leaderChanges(follower);
      const leaders = [];
      follower.on("leader", ({ group, leader }) => group === "kv" && leaders.push(leader));
      cluster.isolate(follower.id);
      await cluster.until(() => leaders.length === 1);
      cluster.rejoin(follower.id);
      await cluster.until(() => leaders.length === 2);
      expect(leaders).toEqual([null, id]);
      expect(kvOf(cluster, follower.id).term).toBe(term);
      expect(await leaderChanges(follower)).toBe(before);

      // The follower misses a term, and then finds the same leader in a later one.
      const third = cluster.node((follower.id % 3) + 1);
      cluster.isolate(follower.id);
      await cluster.node(id).transferLeadership("kv", third.id);
      await cluster.leader("kv", [third.id]);
      await third.transferLeadership("kv", id);
      // The connections time out meanwhile, so the messages of the missed term never arrive.
      await cluster.runtime.clock.sleep(60_000);
      cluster.rejoin(follower.id);
      await cluster.until(() => follower.leaderOf("kv") === id && kvOf(cluster, follower.id).term > term);
      expect(await leaderChanges(follower)).toBe(before + 1);
    }));
});

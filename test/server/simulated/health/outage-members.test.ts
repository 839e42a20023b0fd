// @module-tag slow

// The members that the reports name while there is no leader. A restarted Raft node knows of no commit beyond its
// snapshot, so its committed members can be those from before a change.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { findingsOf } from "../../../../server/health/findings.js";
import { groupViews } from "../../../../server/health/group-views.js";
import { healthOf } from "../../../../server/health/health.js";
import { progressOf } from "../../../../server/health/member-overview.js";
import { stopVerdict } from "../../../../server/health/readiness.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { describeVariants, pinned } from "../../../harness/runner/variants.js";
import { failure, shardedStory, SHARDS, type ShardedNodes } from "../../../harness/sim/sharded-nodes.js";
import { story } from "../node/joining/join-story.js";

async function cutPower(net: NodeCluster, ids = net.running.map(({ id }) => id)): Promise<void> {
  await net.runtime.clock.sleep(3000);
  for (const id of ids) if (net.machine(id).isOn) net.crash(id, true);
}

/** Returns a client that knows only node `id`, once that node has tried to reach its peers. */
async function askOnly(net: NodeCluster, id: number) {
  await net.runtime.clock.sleep(3000);
  return net.connect({ nodes: [net.addressOf(id)] });
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const options = { settings: { engine } };

  test(
    "after a replacement and a power cut, the reports name the present members, and their advice works",
    story(async (net, members) => {
      await net.join(4);
      await members.replace(2, net.addressOf(4));
      await cutPower(net);
      await net.start(1);

      const client = await askOnly(net, 1);
      const health = healthOf(await client.status());
      const findings = findingsOf(health);
      expect(findings[0]!.advice).toMatch(/^bring back node 3, 4;/);
      expect(findings.filter(({ node }) => node === 2)).toEqual([]);
      expect(health.samples.map(({ id }) => id)).toEqual([1, 3, 4]);
      expect(stopVerdict(health, 1).reasons.join()).not.toContain("node 2");
      const overview = await client.members.list();
      expect(overview).toMatchObject({ generation: 1, isChanging: false, hasMajority: false });
      expect(overview.members).toMatchObject([1, 3, 4].map((id) => ({ id, role: "voter" })));

      await net.join(4);
      expect(await client.clerk.get("k")).toBe("a");
    }, options),
  );

  test(
    "a node that was added names the members too, although it knows of no committed list",
    story(async (net, members) => {
      await net.join(4);
      await members.replace(2, net.addressOf(4));
      await cutPower(net);
      await net.join(4);

      const client = await askOnly(net, 4);
      const [outage] = findingsOf(healthOf(await client.status()));
      expect(outage!.advice).toMatch(/^bring back node 1, 3;/);
      const overview = await client.members.list();
      expect(overview).toMatchObject({ generation: 1, hasMajority: false, members: [{ id: 1 }, { id: 3 }, { id: 4 }] });
    }, options),
  );

  test(
    "a snapshot from before the last change does not bring its desired members back",
    story(async (net, members) => {
      await net.join(4);
      await members.add(net.addressOf(4));
      for (const group of ["kv", "users"]) await net.node(1).snapshot(group);
      await members.remove(2);
      await cutPower(net);
      await net.start(1);

      const overview = await (await askOnly(net, 1)).members.list();
      expect(overview).toMatchObject({ generation: 2, isChanging: false, members: [{ id: 1 }, { id: 3 }, { id: 4 }] });
    }, options),
  );

  test(
    "a node that has missed the change does not count towards a majority of the former members",
    story(async (net, members) => {
      net.crash(2);
      await net.join(4);
      await members.replace(2, net.addressOf(4));
      await cutPower(net);
      await Promise.all([net.start(1), net.start(2)]);

      const [outage] = findingsOf(healthOf(await (await askOnly(net, 1)).status()));
      expect(outage!.advice).toMatch(/^bring back node 3, 4;/);
    }, options),
  );

  test(
    "a step that only the leader has stored counts with Raft alone, and never as progress",
    pinned("raft"),
    story(async (net) => {
      const { id } = await net.leader();
      const { raft } = net.node(id).groupOf("kv");
      const removed = net.ids.find((each) => each !== id)!;
      const { committed } = raft.members();
      const next = { generation: 1, members: committed.members.filter((member) => member.id !== removed) };
      net.isolate(id);
      await expect(raft.changeMembers(next)).rejects.toMatchObject({ code: "NOT_LEADER" });

      const own = { id, address: "", status: net.node(id).status(), error: null };
      const onlyKv = [{ ...own, status: { ...own.status, groups: { kv: own.status.groups["kv"]! } } }];
      expect(groupViews(onlyKv)[0]!.members).toEqual(engine === "raft" ? next.members : committed.members);
      expect(progressOf(onlyKv, next, [removed]).fraction).toBe(0);

      // The others have elected a leader meanwhile, so their logs will replace that step.
      await net.leader(
        "kv",
        net.ids.filter((each) => each !== id),
      );
      await cutPower(net);
      await Promise.all([net.start(id), net.start(removed)]);
      const both = [id, removed].map((each) => ({ ...own, id: each, status: net.node(each).status() }));
      expect(groupViews(both).find(({ name }) => name === "kv")!.members).toEqual(committed.members);
    }, options),
  );

  /** Starts a store whose group "west" began on the nodes 3, 4 and 5, and then replaced node 5 by node 6. */
  async function storeWithReplacement(nodes: ShardedNodes) {
    const net = nodes.machines;
    const [, east, west] = await Promise.all([[1], [2], [3, 4, 5]].map((ids) => nodes.start(ids)));
    const client = nodes.connect([1]);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", east!);
    await client.shards.join("west", west!);
    net.crash(5);
    await net.join(6, {}, [3, 4]);
    await nodes.connect([3, 4]).members.replace(5, net.addressOf(6));
    await cutPower(net, [3, 4, 6]);
    await net.start(3, { nodes: [3, 4, 5].map((id) => net.addressOf(id)) });
    return client;
  }

  test(
    "a shard group cannot be abandoned while a majority of its present members runs",
    shardedStory(
      async (nodes) => {
        const client = await storeWithReplacement(nodes);
        nodes.machines.isolate(6);
        await nodes.machines.join(6, {}, [3, 4]);
        await expect(client.shards.leave("west", { abandon: true })).rejects.toMatchObject(
          failure("GROUP_IN_USE", /a majority of its nodes is running/),
        );
      },
      { engine },
    ),
  );

  test(
    "a shard group can be abandoned if only a former member completes a majority",
    shardedStory(
      async (nodes) => {
        const client = await storeWithReplacement(nodes);
        nodes.machines.isolate(5);
        await nodes.machines.start(5, { nodes: [3, 4, 5].map((id) => nodes.machines.addressOf(id)) });
        expect(await client.shards.leave("west", { abandon: true })).toHaveProperty("abandoned");
      },
      { engine },
    ),
  );
});

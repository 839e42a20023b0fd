// @module-tag slow

import { expect, test } from "vitest";

import type { KvClient, KvNode } from "../../../../../server/index.js";
import { allGroups } from "../../../../../server/protocol/status.js";
import type { NodeCluster, NodeClusterOptions } from "../../../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../../../tools/sweep/nodes/machine.js";
import { describeVariants, pinned } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { collect, restoreInto } from "../../../../harness/sim/restores.js";

const MORE = { groups: ["kv", "more"] };
/** Long enough for several elections, and for several checks of a group that has not begun. */
const QUIET_MS = 4000;

/** Restarts nodes with other settings. All of them are down in between. */
async function restart(cluster: NodeCluster, ids: readonly number[], settings: NodeSettings): Promise<void> {
  for (const { id } of cluster.running) if (ids.includes(id)) cluster.crash(id);
  await Promise.all(ids.map((id) => cluster.join(id, settings, [...new Set([...ids, 1, 2])])));
}

/** Writes to the added group through its leader, because a node without the group would refuse the write. */
async function write(cluster: NodeCluster, value: string): Promise<void> {
  const leader = (): KvNode | undefined => cluster.running.find((node) => node.status().groups["more"]?.isSettled);
  await cluster.until(() => leader() !== undefined);
  await leader()?.clerkOf("more").put("k", value);
}

const leadersOf = (cluster: NodeCluster, ids: readonly number[]): (number | null)[] =>
  ids.map((id) => cluster.node(id).leaderOf("more"));

const storyOn =
  (engine: "raft" | "paxos") =>
  (tell: (cluster: NodeCluster, client: KvClient) => Promise<void>, options?: NodeClusterOptions) =>
  () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        await client.clerk.put("k", "a");
        await tell(cluster, client);
        expect(cluster.failures).toEqual([]);
      },
      {
        spares: 2,
        ...options,
        settings: { ...options?.settings, engine, heartbeatInterval: 200, electionTimeout: 600 },
      },
    );

describeVariants(["raft", "paxos"] as const)("%s", (engine) => {
  const story = storyOn(engine);

  test(
    "a group whose data only a lost first member has is not begun again",
    story(
      async (cluster, { members }) => {
        await restart(cluster, [1], MORE);
        await write(cluster, "a");
        await restart(cluster, [1], {});
        await cluster.join(2);
        await members.replace(1, cluster.addressOf(2));
        cluster.crash(1);
        await restart(cluster, [2], MORE);
        await cluster.runtime.clock.sleep(QUIET_MS);
        expect(leadersOf(cluster, [2])).toEqual([null]);
      },
      { nodes: 1 },
    ),
  );

  test(
    "first members that were removed while they were down begin no second history of an added group",
    pinned("raft"),
    story(async (cluster, { members }) => {
      await Promise.all([cluster.join(4), cluster.join(5)]);
      cluster.crash(1);
      await members.replace(1, cluster.addressOf(4));
      cluster.crash(2);
      await members.replace(2, cluster.addressOf(5));
      await restart(cluster, [3, 4, 5], MORE);
      await write(cluster, "a");
      cluster.cluster.cut([0, 1].flatMap((a) => [2, 3, 4].flatMap((b) => [[a, b] as const, [b, a] as const])));
      await Promise.all([1, 2].map((id) => cluster.start(id, MORE)));
      await cluster.runtime.clock.sleep(QUIET_MS);
      expect(leadersOf(cluster, [1, 2])).toEqual([null, null]);
    }),
  );

  // Without a secret the backup lacks the system group, so the restored cluster begins one.
  test.each([
    ["with", false],
    ["without", true],
  ])(
    "a restored cluster %s a secret forgets the old one's members, changes its own, and begins an added group",
    (_, allowUnauthenticated) =>
      story(
        async (cluster, client) => {
          await cluster.join(4);
          await client.members.replace(1, cluster.addressOf(4));
          await restart(cluster, [2, 3, 4], MORE);
          await write(cluster, "a");
          await restart(cluster, [2, 3, 4], {});
          const backup = await collect(client.backup());
          const { settings } = await restoreInto(cluster, backup, { ids: [1, 2] });
          const node = cluster.node(1);
          await cluster.until(() => allGroups(node.status())["users"]?.isCaughtUp === true);
          while ((await node.members.list()).generation === 0) await cluster.runtime.clock.sleep(100);
          expect(await node.members.list()).toMatchObject({ generation: 1, isChanging: false });
          expect(await idsOf(node)).toEqual([1, 2]);

          await cluster.join(5, {}, [1]);
          await node.members.replace(2, cluster.addressOf(5));
          cluster.crash(2);
          await restart(cluster, [5], MORE);
          await restart(cluster, [1], { ...MORE, dataDir: settings.dataDir as string });
          await write(cluster, "b");
          expect(await idsOf(cluster.node(5))).toEqual([1, 5]);
          expect(await cluster.node(5).clerk.get("k")).toBe("a");
        },
        { settings: { allowUnauthenticated } },
      )(),
  );

  test(
    "a first member that has missed every change takes its place in an added group",
    story(async (cluster, { members }) => {
      cluster.crash(1);
      await cluster.join(4);
      await members.replace(2, cluster.addressOf(4));
      await restart(cluster, [3, 4], MORE);
      await write(cluster, "a");
      // The removed node may not have exited yet, and would refuse calls for a group that it lacks.
      for (const id of [2, 4]) cluster.crash(id);
      await cluster.start(1, MORE);
      expect(await cluster.node(1).clerkOf("more").get("k")).toBe("a");
    }),
  );

  test(
    "a group that only a minority was given holds up no change, and can be added later",
    story(async (cluster, { members }) => {
      await cluster.join(4);
      await members.add(cluster.addressOf(4));
      await restart(cluster, [4], MORE);
      await cluster.runtime.clock.sleep(QUIET_MS);
      await members.remove(1);
      await cluster.until(() => cluster.node(1).status().isRemoved);
      await restart(cluster, [2], MORE);
      await write(cluster, "a");
    }),
  );

  test(
    "a group that is added after the first members are gone begins with the present ones, and follows them",
    story(
      async (cluster, { members }) => {
        await Promise.all([cluster.join(2), cluster.join(3)]);
        await members.replace(1, cluster.addressOf(2));
        await members.add(cluster.addressOf(3));
        cluster.crash(1);
        await restart(cluster, [2, 3], MORE);
        await write(cluster, "a");
        for (const id of [2, 3]) await cluster.node(id).snapshot("users");
        await restart(cluster, [2, 3], MORE);
        await cluster.node(3).clerkOf("more").append("k", "b");
        await cluster.join(4, MORE, [2]);
        await cluster.node(3).members.replace(2, cluster.addressOf(4));
        cluster.crash(2);
        expect(await cluster.node(4).clerkOf("more").get("k")).toBe("ab");
      },
      { nodes: 1, spares: 3 },
    ),
  );
});

const idsOf = async ({ members }: Pick<KvClient, "members">): Promise<number[]> =>
  (await members.list()).members.map(({ id }) => id);

// @module-tag slow

// The removal of the last old node during an upgrade. The groups remove it one by one, and the cluster version must
// wait for all of them.

import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { allGroups } from "../../../../../server/protocol/status.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../../../../service/internal.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../../../tools/sweep/nodes/machine.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { runNextRelease } from "../../../../harness/sim/next-release.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

const OLD_VERSION = CLUSTER_VERSION;
const NEW_VERSION = TEST_CLUSTER_VERSION;
/** The node that is not upgraded. */
const OLD = 1;

beforeEach(runNextRelease);
afterEach(() => void vi.restoreAllMocks());

const wait = (net: NodeCluster) => net.runtime.clock.sleep(15_000);
const groupOn = (net: NodeCluster, id: number, group: string) => allGroups(net.node(id).status())[group]!;
const idsIn = (net: NodeCluster, id: number, group: string) =>
  groupOn(net, id, group).members.members.map((member) => member.id);
const versionsOn = (net: NodeCluster, id: number) =>
  Object.values(allGroups(net.node(id).status())).map(({ clusterVersion }) => clusterVersion);

async function restart(net: NodeCluster, id: number, settings: NodeSettings = {}): Promise<void> {
  net.crash(id);
  await net.start(id, settings);
}

/** Starts the cluster at the old version, and upgrades all nodes but one. */
async function upgradeAllButOne(net: NodeCluster): Promise<void> {
  await Promise.all(net.ids.map((id) => net.start(id, { maxClusterVersion: OLD_VERSION })));
  await wait(net);
  for (const id of net.ids.filter((each) => each !== OLD)) await restart(net, id);
  await wait(net);
}

/** Keeps a group from changing its members on these nodes. Returns the function that lets it go on. */
function holdMembers(net: NodeCluster, group: string, ids = net.ids): () => void {
  const spies = ids.map((id) =>
    vi.spyOn(net.node(id).groupOf(group).raft, "changeMembers").mockRejectedValue(new Error("held")),
  );
  return () => spies.forEach((spy) => spy.mockRestore());
}

async function removeOld(net: NodeCluster): Promise<void> {
  await net.connect().members.remove(OLD, { wait: false });
  await wait(net);
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const story = (nodes: number, tell: (net: NodeCluster) => Promise<void>) => () =>
    withNodes(
      async (net) => {
        await upgradeAllButOne(net);
        await tell(net);
      },
      { nodes, spares: 1, settings: { engine, groups: ["kv", "more"] } },
    );

  test.each(["more", "users"])("no group rises while the group %s still has the old node", (lagging) =>
    story(2, async (net) => {
      const release = holdMembers(net, lagging);
      await removeOld(net);
      expect([idsIn(net, 2, "kv"), idsIn(net, 2, lagging)]).toEqual([[2], [1, 2]]);
      expect(versionsOn(net, 2)).toEqual([OLD_VERSION, OLD_VERSION, OLD_VERSION]);

      release();
      await wait(net);
      expect(versionsOn(net, 2)).toEqual([NEW_VERSION, NEW_VERSION, NEW_VERSION]);
    })(),
  );

  test(
    "no group rises while another still has an old node that was replaced under its id",
    story(3, async (net) => {
      net.crash(OLD);
      const release = holdMembers(net, "more", [2, 3]);
      await net.join(4, { myid: OLD });
      await net.connect().members.replace(OLD, { ...net.addressOf(4), id: OLD }, { wait: false });
      await wait(net);
      expect(versionsOn(net, 2)).toEqual([OLD_VERSION, OLD_VERSION, OLD_VERSION]);

      release();
      await wait(net);
      expect(versionsOn(net, 2)).toEqual([NEW_VERSION, NEW_VERSION, NEW_VERSION]);
    }),
  );

  test(
    "a node that does not run the lagging group waits for it too",
    story(4, async (net) => {
      await restart(net, 4, { groups: ["kv"] });
      await wait(net);
      await (await net.leader("kv")).transferLeadership("kv", 4);
      holdMembers(net, "more", [1, 2, 3]);
      await removeOld(net);
      expect(groupOn(net, 4, "kv")).toMatchObject({ role: "leader", clusterVersion: OLD_VERSION });
      expect(idsIn(net, 4, "kv")).toEqual([2, 3, 4]);
    }),
  );

  test(
    "a group that is being dropped does not hold the others back",
    story(3, async (net) => {
      net.crash(OLD);
      await restart(net, 2, { groups: ["kv"] });
      await removeOld(net);
      expect(idsIn(net, 3, "more")).toEqual([1, 2, 3]);
      expect(groupOn(net, 3, "kv").clusterVersion).toBe(NEW_VERSION);
    }),
  );

  test(
    "a stopped group does not hold the others back, and after a restart removes the old node before it rises",
    story(2, async (net) => {
      holdMembers(net, "more");
      await removeOld(net);
      net.node(2).groupOf("more").fail(new Error("a typo"));
      await wait(net);
      expect(groupOn(net, 2, "kv").clusterVersion).toBe(NEW_VERSION);

      await restart(net, 2);
      const release = holdMembers(net, "more");
      await (await net.leader("more")).transferLeadership("more", 2);
      await wait(net);
      expect(groupOn(net, 2, "more")).toMatchObject({ role: "leader", clusterVersion: OLD_VERSION });

      release();
      await wait(net);
      expect([idsIn(net, 2, "more"), groupOn(net, 2, "more").clusterVersion]).toEqual([[2], NEW_VERSION]);
    }),
  );

  test(
    "a restarted group does not take an old node for the one that has replaced it under its id",
    story(2, async (net) => {
      holdMembers(net, "more");
      await net.join(3, { myid: OLD });
      await net.connect().members.replace(OLD, { ...net.addressOf(3), id: OLD }, { wait: false });
      await wait(net);
      net.node(2).groupOf("more").fail(new Error("a typo"));
      await wait(net);
      expect(groupOn(net, 2, "kv").clusterVersion).toBe(NEW_VERSION);

      await restart(net, 2);
      const release = holdMembers(net, "more", [2]);
      await (await net.leader("more")).transferLeadership("more", 2);
      await wait(net);
      expect(groupOn(net, 2, "more")).toMatchObject({ role: "leader", clusterVersion: OLD_VERSION });

      release();
      await wait(net);
      expect(groupOn(net, 2, "more").clusterVersion).toBe(NEW_VERSION);
    }),
  );

  describe("an added group that begins with the founders, of which the old node has been removed", () => {
    const ADDED = { groups: ["kv", "more", "added"] };

    // The group begins with the founders because a majority may have run it: node 2 has, and the old node is down.
    const addedStory = (tell: (net: NodeCluster) => Promise<void>) =>
      story(3, async (net) => {
        net.crash(OLD);
        await restart(net, 2, ADDED);
        await removeOld(net);
        expect(groupOn(net, 2, "kv").clusterVersion).toBe(NEW_VERSION);
        await tell(net);
      });

    test(
      "serves its first call at the cluster's version",
      addedStory(async (net) => {
        await restart(net, 3, ADDED);
        holdMembers(net, "added", [2, 3]);
        const leader = await net.leader("added");
        expect(await leader.clerkOf("added").increment("n", 1, { ttlMs: 60_000 })).toBe(1);
        expect(idsIn(net, leader.id, "added")).toEqual([1, 2, 3]);
        expect(groupOn(net, leader.id, "added").clusterVersion).toBe(NEW_VERSION);
      }),
    );

    test(
      "begins at the old version if it needs the old node's vote",
      addedStory(async (net) => {
        // The long election timeout lets node 2 lead, and so write the first entry.
        await net.start(OLD, { ...ADDED, maxClusterVersion: OLD_VERSION, electionTimeout: 10_000 });
        await net.until(() => groupOn(net, 2, "added").role === "leader");
        await wait(net);
        expect(groupOn(net, 2, "added").clusterVersion).toBe(OLD_VERSION);
      }),
    );

    test(
      "does not pass its version on to a group that needs the old node's vote",
      story(3, async (net) => {
        net.crash(OLD);
        await restart(net, 2, ADDED);
        await restart(net, 3, { groups: ["kv"] });
        await removeOld(net);
        await restart(net, 3, { groups: ["kv", "added"] });
        holdMembers(net, "added", [2, 3]);
        holdMembers(net, "more", [2]);
        await wait(net);
        expect([idsIn(net, 2, "added"), groupOn(net, 2, "added").clusterVersion]).toEqual([[1, 2, 3], NEW_VERSION]);

        // Only nodes 1 and 2 run "more". The long election timeout lets node 2 lead it.
        await net.start(OLD, { maxClusterVersion: OLD_VERSION, electionTimeout: 10_000 });
        await wait(net);
        expect(groupOn(net, 2, "more")).toMatchObject({ role: "leader", clusterVersion: OLD_VERSION });
      }),
    );
  });
});

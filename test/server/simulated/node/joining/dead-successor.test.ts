// @module-tag slow

// Each group takes the steps of a replacement at its own pace. If the new node dies meanwhile, the system group may
// drop the old node while another group cannot. The old node can then no longer confirm the users.

import { expect, test, vi } from "vitest";

import { MembersBusyError, type MemberList } from "../../../../../consensus/core/index.js";
import type { KvClient } from "../../../../../server/index.js";
import { allGroups } from "../../../../../server/protocol/status.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { describeVariants, testVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

const OLD = 1;
const NEW = 4;
const CALL = { timeoutMs: 5000 };
/** Longer than a replacement takes, with its waits for clients. */
const SETTLE_MS = 30_000;

const MOMENTS = {
  "added it": ({ members }: MemberList) => members.some(({ id }) => id === NEW),
  "promoted it": ({ members }: MemberList) => members.some(({ id, isVoter }) => id === NEW && isVoter),
  "dropped the old one": ({ members }: MemberList) => members.every(({ id }) => id !== OLD),
};

const groupsOf = (cluster: NodeCluster): string[] => Object.keys(allGroups(cluster.node(3).status()));
const termsOf = (cluster: NodeCluster): number[] =>
  groupsOf(cluster).map((group) => cluster.node(3).groupOf(group).raft.getState().term);

/** Makes the old node the leader of all groups, and returns a client of a user that knows only its address. */
async function userOfOldLeader(cluster: NodeCluster, operator: KvClient): Promise<KvClient> {
  const secret = await operator.users.set("web", { read: [""], write: [""] });
  for (const group of groupsOf(cluster)) {
    const leader = await cluster.leader(group, cluster.ids);
    if (leader.id !== OLD) await leader.groupOf(group).raft.transferLeadership(OLD);
  }
  const user = cluster.connect({ secret, nodes: [cluster.addressOf(OLD)] });
  await user.clerk.put("k", "a");
  return user;
}

/** Keeps all groups but one from promoting the new node until it restarts, as a large value on a thin link does. */
function slowAllBut(cluster: NodeCluster, quickGroup: string): void {
  const firstRun = cluster.node(NEW);
  const slowGroups = groupsOf(cluster).filter((group) => group !== quickGroup);
  for (const { raft } of cluster.running.flatMap((node) => slowGroups.map((group) => node.groupOf(group)))) {
    const changeMembers = raft.changeMembers.bind(raft);
    vi.spyOn(raft, "changeMembers").mockImplementation((members) => {
      const hasReturned = cluster.running.some((node) => node.id === NEW && node !== firstRun);
      const isHeld = !hasReturned && MOMENTS["promoted it"](members);
      return isHeld ? Promise.reject(new MembersBusyError("held by the test")) : changeMembers(members);
    });
  }
}

/** Waits until `quickGroup`, which is ahead of the other groups, has reached the moment. Then the new node dies. */
async function crashAt(cluster: NodeCluster, quickGroup: string, moment: keyof typeof MOMENTS): Promise<void> {
  const { raft } = cluster.node(3).groupOf(quickGroup);
  await cluster.until(() => MOMENTS[moment](raft.members().latest));
  cluster.crash(NEW);
  await cluster.runtime.clock.sleep(SETTLE_MS);
}

/** Expects that the user is served, and that no leadership is being passed around. */
async function expectService(cluster: NodeCluster, user: KvClient): Promise<void> {
  const terms = termsOf(cluster);
  await user.clerk.append("k", "b", CALL);
  await cluster.runtime.clock.sleep(SETTLE_MS);
  expect(await user.clerk.get("k", CALL)).toBe("ab");
  expect(termsOf(cluster)).toEqual(terms);
  expect(cluster.failures).toEqual([]);
}

describeVariants(["raft", "paxos"] as const)("%s: users are served although the leader's successor dies", (engine) => {
  const options = { spares: 1, settings: { engine } };
  const table = ["users", "kv"].flatMap((group) => Object.keys(MOMENTS).map((moment) => [group, moment]));

  test.each(table)("once the group %s has %s, and the change ends when it returns", (quickGroup, moment) =>
    withNodes(async (cluster) => {
      await Promise.all([cluster.startAll(), cluster.join(NEW)]);
      const operator = cluster.connect();
      const user = await userOfOldLeader(cluster, operator);
      slowAllBut(cluster, quickGroup);
      await operator.members.replace(OLD, cluster.addressOf(NEW), { wait: false });
      await crashAt(cluster, quickGroup, moment);
      await expectService(cluster, user);

      await cluster.join(NEW);
      await cluster.until(() => cluster.node(OLD).status().isRemoved);
      expect(await user.clerk.get("k", CALL)).toBe("ab");
    }, options),
  );

  test("if the old node is the preferred leader", () =>
    withNodes(
      async (cluster) => {
        await Promise.all([cluster.startAll(), cluster.join(NEW)]);
        const operator = cluster.connect();
        const user = await userOfOldLeader(cluster, operator);
        slowAllBut(cluster, "users");
        await operator.members.replace(OLD, cluster.addressOf(NEW), { wait: false });
        await crashAt(cluster, "users", "promoted it");
        await expectService(cluster, user);
      },
      { spares: 1, settings: { engine, preferredLeaders: [OLD] } },
    ));

  test("if all the old nodes are to be removed", () =>
    withNodes(async (cluster) => {
      await Promise.all([cluster.startAll(), cluster.join(NEW)]);
      const operator = cluster.connect();
      const user = await userOfOldLeader(cluster, operator);
      slowAllBut(cluster, "users");
      // A group drops its leader last, so the system group needs another one.
      await cluster.node(OLD).groupOf("users").raft.transferLeadership(3);
      await operator.members.add(cluster.addressOf(NEW), { wait: false });
      for (const id of cluster.ids) await operator.members.remove(id, { wait: false });
      await crashAt(cluster, "users", "promoted it");
      await expectService(cluster, user);
    }, options));

  test("in a sharded store", () =>
    withNodes(async (cluster) => {
      await Promise.all([cluster.startAll(), cluster.join(NEW)]);
      const operator = cluster.connect();
      await operator.shards.init({ count: 4 });
      await operator.shards.join(
        "east",
        cluster.addresses.map(({ host, port }) => `${host}:${port}`),
      );
      const user = await userOfOldLeader(cluster, operator);
      slowAllBut(cluster, "users");
      await operator.members.replace(OLD, cluster.addressOf(NEW), { wait: false });
      await crashAt(cluster, "users", "promoted it");
      await expectService(cluster, user);
    }, options));
});

testVariants(["raft", "paxos"] as const)("%s: dropped nodes do not pass the leadership to each other", (engine) =>
  withNodes(
    async (cluster) => {
      await Promise.all([cluster.startAll(), cluster.join(3), cluster.join(NEW)]);
      const { members } = cluster.connect();
      const { raft } = cluster.node(NEW).groupOf("users");
      // The system group drops both founders, while the store promotes neither successor.
      for (const id of cluster.ids) {
        const store = cluster.node(id).groupOf("kv").raft;
        const changeMembers = store.changeMembers.bind(store);
        vi.spyOn(store, "changeMembers").mockImplementation((list) =>
          list.members.some((member) => member.id > 2 && member.isVoter)
            ? Promise.reject(new MembersBusyError("held by the test"))
            : changeMembers(list),
        );
      }
      for (const id of cluster.ids) await members.replace(id, cluster.addressOf(id + 2), { wait: false });
      await cluster.runtime.clock.sleep(SETTLE_MS);

      const terms = termsOf(cluster);
      await cluster.runtime.clock.sleep(SETTLE_MS);
      expect(termsOf(cluster)).toEqual(terms);
      expect(raft.members().committed.members.map(({ id }) => id)).toEqual([3, NEW]);
    },
    { nodes: 2, spares: 2, settings: { engine } },
  ),
);

// @module-tag slow

import { expect, test, vi } from "vitest";

import type { KvClient, MemberProgress } from "../../../../../server/index.js";
import { CLUSTER_VERSION, TEST_CLUSTER_VERSION } from "../../../../../service/internal.js";
import { describe as describeStatus } from "../../../../../tools/cli/cluster/status-table.js";
import type { NodeCluster, NodeClusterOptions } from "../../../../../tools/sweep/nodes/index.js";
import { describeVariants, pinned } from "../../../../harness/runner/variants.js";
import { runNextRelease } from "../../../../harness/sim/next-release.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

const ENGINES = ["raft", "paxos"] as const;
/** Rare heartbeats keep these long stories cheap. */
const CALM = { heartbeatInterval: 200, electionTimeout: 600 };

function story(
  tell: (cluster: NodeCluster, client: KvClient) => Promise<void>,
  { settings, ...options }: NodeClusterOptions = {},
): Promise<void> {
  const run = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    const client = cluster.connect({ nodes: [cluster.addressOf(1)] });
    await client.clerk.put("k", "a");
    await tell(cluster, client);
  };
  return withNodes(run, { spares: 2, ...options, settings: { ...CALM, ...settings } });
}

const rolesOf = async ({ members }: Pick<KvClient, "members">): Promise<string> =>
  (await members.list()).members.map(({ id, role }) => `${id} ${role}`).join(", ");

const refusalOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "accepted",
    ({ code, message }: Error & { code: string }) => `${code}: ${message}`,
  );

describeVariants(ENGINES)("%s", (engine) => {
  const settings = { engine };

  test("a node that was removed while it was down says so after each restart", () =>
    story(
      async (cluster, client) => {
        cluster.crash(3);
        await client.members.remove(3);
        for (let boot = 0; boot < 2; boot++) {
          const node = await cluster.start(3);
          const { reason } = await new Promise<{ reason: string }>((resolve) => node.once("removed", resolve));
          expect(reason).toContain("removed");
          expect(node.status()).toMatchObject({ isRemoved: true, isClosing: true });
          await node.close();
          cluster.crash(3);
        }
        expect(cluster.failures).toEqual([]);
      },
      { settings },
    ));

  test(
    "a client with one address notices nothing while the cluster grows, is replaced and shrinks",
    pinned("raft"),
    () =>
      story(
        async (cluster, client) => {
          const finish = await startLoad(cluster, client);
          const { members } = client;
          for (const id of [2, 3, 4, 5]) {
            await cluster.join(id);
            await members.add(cluster.addressOf(id));
          }
          expect(await members.list()).toMatchObject({ generation: 4, isChanging: false, failuresTolerated: 2 });

          // The leader dies right after it has accepted the change.
          await cluster.join(6);
          const replacing = members.replace(1, cluster.addressOf(6));
          await cluster.until(() => cluster.node(2).status().desired?.generation === 5);
          cluster.crash(1, true);
          await replacing;

          cluster.crash(2);
          await cluster.join(2, { dataDir: "/new" }, [3]);
          await members.replace(2);

          // With Raft and this seed, the system group drops the leader of the other groups before that has applied the
          // change.
          const leader = (await cluster.leader("kv", [2, 3, 4, 5, 6])).id;
          const removed = [leader, leader === 3 ? 4 : 3];
          await Promise.all(removed.map((id) => members.remove(id)));
          await cluster.until(() => removed.every((id) => cluster.node(id).status().isRemoved));
          const left = [2, 3, 4, 5, 6].filter((id) => !removed.includes(id));
          expect(await rolesOf(client)).toBe(left.map((id) => `${id} voter`).join(", "));
          await finish();
          expect(cluster.failures).toEqual([]);
        },
        { nodes: 1, spares: 5, settings: { ...settings, groups: ["kv", "other"], maxRaftState: 2000 } },
      ),
  );
});

test("a node that lacks the cluster's version is refused", () => {
  runNextRelease();
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      await cluster.until(() => cluster.running.every((node) => node.status().clusterVersion === TEST_CLUSTER_VERSION));
      await cluster.join(4, { maxClusterVersion: CLUSTER_VERSION });
      const adding = cluster.connect().members.add(cluster.addressOf(4));
      expect(await refusalOf(adding)).toMatch(/^NODE_MISMATCH: .*maxClusterVersion/);
    },
    { spares: 1 },
  );
});

test("S32: a node that could cost the majority is refused, with the reason", () =>
  story(async (cluster, client) => {
    const { members } = client;
    const add = (id = 4): Promise<string> => refusalOf(members.add({ ...cluster.addressOf(4), id }));
    const restart = async (settings: object): Promise<void> => {
      cluster.crash(4);
      await cluster.join(4, { dataDir: `/${Object.keys(settings).join()}`, ...settings });
    };
    expect(await add()).toMatch(/^NODE_UNREACHABLE: .*kvraft serve --join --myid 4/);
    await cluster.join(4);
    expect(await add(7)).toMatch(/^NODE_UNREACHABLE: .*node 7/);
    expect(await add(2)).toMatch(/^MEMBER_EXISTS/);
    expect(await refusalOf(members.add({ ...cluster.addressOf(2), id: 4 }))).toMatch(/^MEMBER_EXISTS/);
    await restart({ engine: "paxos" });
    expect(await add()).toMatch(/^NODE_UNREACHABLE: .*paxos/);
    await restart({ groups: ["kv", "more"] });
    expect(await add()).toMatch(/^NODE_MISMATCH: .*kv, more/);
    await restart({ join: false, nodes: [cluster.addressOf(4)] });
    expect(await add()).toMatch(/^NODE_NOT_JOINING/);
    expect(await refusalOf(members.remove(4))).toMatch(/^NO_SUCH_MEMBER: .*1, 2, 3/);

    cluster.crash(3);
    expect(await refusalOf(members.remove(2))).toMatch(/^NO_MAJORITY: .*1 of 2 voters.*node 3/);
    // A voter's successor with the same id cannot vote until it has caught up.
    await cluster.join(5, { myid: 2 });
    expect(await refusalOf(members.replace(2, { ...cluster.addressOf(5), id: 2 }))).toMatch(/^NO_MAJORITY/);
    expect(await members.remove(3, { dryRun: true })).toMatchObject({ isNew: true, members: [{ id: 1 }, { id: 2 }] });
    expect(await members.list()).toMatchObject({
      generation: 0,
      hasMajority: true,
      failuresTolerated: 0,
      members: [{ problem: null, lag: 0 }, { problem: null }, { problem: expect.any(String) }],
    });
  }));

test("concurrent changes all take effect, and a repeated one changes nothing", () =>
  story(async (cluster) => {
    await Promise.all([cluster.join(4), cluster.join(5)]);
    // Nodes skip the queue of operator commands, so these reach the leader together.
    const changes = () => [
      cluster.node(1).members.add(cluster.addressOf(4)),
      cluster.node(2).members.replace(3, cluster.addressOf(5)),
    ];
    await Promise.all(changes());
    expect(await rolesOf(cluster.node(1))).toBe("1 voter, 2 voter, 4 voter, 5 voter");
    const again = await Promise.all([...changes(), cluster.node(1).members.remove(3)]);
    expect(again).toMatchObject(again.map(() => ({ generation: 2, isNew: false })));
  }));

test("the leader can be replaced by a node with its id on another machine", () =>
  story(async (cluster, client) => {
    const old = await cluster.leader("users");
    const { id } = old;
    await cluster.join(4, { myid: id });
    const termOf = (): number | undefined => old.status().groups["users"]?.term;
    const term = termOf();
    const dryRun = { dryRun: true };
    expect(await client.members.replace(id, { ...cluster.addressOf(4), id }, dryRun)).toMatchObject({ isNew: true });
    const mistyped = client.members.replace(id, { ...cluster.addressOf(5), id }, dryRun);
    expect(await refusalOf(mistyped)).toMatch(/^NODE_UNREACHABLE/);
    expect(termOf()).toBe(term);
    await client.members.replace(id, { ...cluster.addressOf(4), id });
    await cluster.until(() => old.status().isRemoved);
    const { members } = await client.members.list();
    expect(members[id - 1]).toMatchObject({ role: "voter", address: cluster.node(4).status().advertised });
  }));

test("a node that leads during its own replacement does not take its successor's address for its own", () =>
  story(async (cluster, client) => {
    const leader = await cluster.leader("users");
    const id = (leader.id % 3) + 1;
    const successor = { ...cluster.addressOf(4), id };
    await cluster.join(4, { myid: id });
    for (const node of cluster.running) {
      for (const group of ["kv", "users"]) {
        vi.spyOn(node.groupOf(group).raft, "changeMembers").mockReturnValue(new Promise(() => {}));
      }
    }
    await client.members.replace(id, successor, { wait: false });
    await leader.groupOf("users").raft.transferLeadership(id);
    const repeated = await cluster.node(id).members.replace(id, successor, { dryRun: true });
    expect(repeated).toMatchObject({ isNew: false, generation: 1 });
  }));

test("a learner counts for nothing until it is promoted", () =>
  story(
    async (cluster, client) => {
      await cluster.join(2);
      await client.members.add(cluster.addressOf(2), { learner: true });
      expect(await rolesOf(client)).toBe("1 voter, 2 learner");
      await cluster.until(() => kvOf(cluster, 2).members?.members.length === 2);
      expect(describeStatus(await client.statusOfAll(1000))).toMatch(/^2 .* kv +learner /m);
      expect([await client.canStop(1), await client.canStop(2)]).toMatchObject([{ canStop: false }, { canStop: true }]);
      expect(await refusalOf(client.transferLeadership(2))).toContain("node 2 is a learner");
      expect(await refusalOf(client.members.remove(1))).toMatch(/^NO_MAJORITY: .*no voter/);
      await client.members.add(cluster.addressOf(2));
      // An embedded node can remove itself, although it closes then.
      await cluster.node(1).members.remove(1);
      expect(await rolesOf(cluster.node(2))).toBe("2 voter");
      expect(await client.clerk.get("k")).toBe("a");
    },
    { nodes: 1 },
  ));

test("a stuck change says what it waits for, survives a restart of all nodes, and gives way to a new one", () =>
  story(async (cluster, client) => {
    const { members } = client;
    await cluster.join(4);
    await members.replace(3, cluster.addressOf(4), { wait: false });
    cluster.crash(4);
    await cluster.until(() => kvOf(cluster, 1).members?.members.length === 4);
    for (const id of cluster.ids) await cluster.node(id).snapshot("users");
    for (const id of cluster.ids) cluster.crash(id);
    await cluster.startAll();

    const steps: MemberProgress[] = [];
    const onProgress = (step: MemberProgress): void => void steps.push(step);
    const timedOut = members.replace(3, cluster.addressOf(4), { timeoutMs: 6000 });
    await expect(timedOut).rejects.toMatchObject({
      maybeApplied: true,
      message: expect.stringContaining("node 4 does not answer"),
    });
    const changes = (await members.list()).members.map(({ change }) => change);
    expect(changes).toEqual([null, null, "removing", "promoting"]);

    const superseded = refusalOf(members.replace(3, cluster.addressOf(4), { onProgress }));
    await cluster.until(() => steps.length > 0);
    await members.replace(4, cluster.addressOf(3));
    expect(await superseded).toMatch(/^SUPERSEDED/);
    expect(steps.every(({ fraction }) => fraction < 1)).toBe(true);
    expect(await rolesOf(client)).toBe("1 voter, 2 voter, 3 voter");
  }));

test("a mistyped argument never makes a change", () =>
  story(
    async (_, { members }) => {
      const calls = [
        members.remove(1, { dryrun: true } as object),
        members.remove(1, { simulate: true } as object),
        members.remove(1, { dryRun: "yes" } as object),
        members.remove("one" as never),
        members.replace(1, { dryRun: true } as never),
        members.add("host:7001"),
        members.add("2=a:1,3=b:1"),
      ];
      for (const refusal of await Promise.all(calls.map(refusalOf))) expect(refusal).toMatch(/^INVALID_ARGUMENT/);
    },
    { nodes: 1 },
  ));

/**
 * Appends, watches and holds a lock until the returned function is called, which checks that none of them noticed
 * anything.
 */
async function startLoad({ runtime }: NodeCluster, { clerk }: KvClient): Promise<() => Promise<void>> {
  const lock = await clerk.lock("held");
  const from = (await clerk.list("")).revision + 1;
  const written: string[] = [];
  const watched: unknown[] = [];
  const end = new AbortController();
  const writing = (async () => {
    for (let text = ""; !end.signal.aborted; await runtime.clock.sleep(150)) {
      await clerk.append("log", `${written.length},`);
      written.push((text += `${written.length},`));
    }
    await clerk.delete("log");
  })();
  const watching = (async () => {
    for await (const { changes } of clerk.watch("log", { from })) {
      for (const change of changes) {
        if (change.type === "delete") return;
        watched.push(change.entry.value);
      }
    }
  })();
  return async () => {
    end.abort();
    await Promise.all([writing, watching]);
    expect(written.length).toBeGreaterThan(10);
    expect(watched).toEqual(written);
    expect(lock.signal.aborted).toBe(false);
  };
}

// @module-tag slow

import { describe, expect, test } from "vitest";

import { GROUP_SERVICE, groupEnd } from "../../../../../server/protocol/group-routes.js";
import { Client, type StateMachine } from "../../../../../service/index.js";
import { socketsOf } from "../../../../../sim/internal.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { connectTo } from "../../../../../transport/index.js";
import { SEED, seedsOf } from "../../../../harness/runner/depth.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Sum } from "../../../../harness/sim/sum.js";

test("several logs share one port, also with a custom state machine", () =>
  withNodes(
    async (cluster) => {
      const sums = cluster.ids.map(() => new Sum());
      await Promise.all(cluster.ids.map((id, i) => cluster.start(id, { stateMachines: { sum: sums[i]! } })));
      await cluster.node(1).clerk.put("k", "kv");
      await cluster.node(2).clerkOf("locks").put("k", "locks");
      expect(await cluster.node(3).clerk.get("k")).toBe("kv");
      expect(await cluster.node(3).clerkOf("locks").get("k")).toBe("locks");
      const leader = await cluster.leader("sum");
      const other = cluster.node(1 + (leader.id % 3));
      expect(await leader.rsm<number, number>("sum").submit(2)).toBe(2);
      expect(await other.rsm<number, number>("sum").submit(3)).toBe(5);
      expect(await leader.rsm<number, number>("sum").read(() => sums[leader.id - 1]!.total)).toBe(5);
      expect(await other.rsm<number, number, string>("sum").query("total")).toBe(5);
    },
    { settings: { groups: ["kv", "locks"] } },
  ));

/**
 * Each node has one group with a custom state machine. `tell` is called with the ids of the leader and the two
 * followers.
 */
function withOwn(
  machine: () => StateMachine<unknown, unknown, string>,
  tell: (cluster: NodeCluster, leader: number, others: [number, number]) => Promise<void>,
  seed = SEED,
): Promise<void> {
  const groupSettings = { own: { isOpen: true } };
  const start = async (cluster: NodeCluster): Promise<void> => {
    await Promise.all(cluster.ids.map((id) => cluster.start(id, { stateMachines: { own: machine() }, groupSettings })));
    const { id } = await cluster.leader("own");
    await tell(cluster, id, [1 + (id % 3), 1 + ((id + 1) % 3)]);
  };
  return withNodes(start, { seed, settings: { groups: [] } });
}

describe("commands for a custom state machine, on a follower", () => {
  test("a local read names the leader; submit and query wait for a leader", () =>
    withOwn(
      () => new Sum(),
      async (cluster, leader, [follower, other]) => {
        const rsm = cluster.node(follower).rsm<number, number, string>("own");
        await expect(rsm.read(() => 0)).rejects.toMatchObject({ code: "NOT_LEADER", leader });
        for (const id of [leader, other]) cluster.crash(id);
        const late = { code: "TIMEOUT", maybeApplied: false };
        await expect(rsm.submit(1, { timeoutMs: 60_000 })).rejects.toMatchObject(late);
        await expect(rsm.query("total", { timeoutMs: 60_000 })).rejects.toMatchObject(late);
        await expect(rsm.submit(1, { timeoutMs: -1 })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      },
    ));

  test("a result that cannot be encoded reports that the command was applied; a failure on all nodes fails the call", () => {
    class Odd extends Sum implements StateMachine<unknown, unknown, string> {
      override apply(command: unknown): number {
        if (command === "throw") throw new Error("out of paper");
        return (() => 1) as unknown as number;
      }
    }
    return withOwn(
      () => new Odd(),
      async (cluster, _, [follower]) => {
        const rsm = cluster.node(follower).rsm("own");
        await expect(rsm.submit("odd")).rejects.toMatchObject({ code: "BAD_REPLY", maybeApplied: true });
        await expect(rsm.submit("throw")).rejects.toMatchObject({
          code: "STATE_MACHINE",
          maybeApplied: true,
          message: expect.stringMatching(/has stopped on most servers: .*out of paper/) as string,
        });
        expect(cluster.failures.length).toBeGreaterThanOrEqual(2);
      },
    );
  });

  test("each is applied once, from every node, across a leader failure", async () => {
    for (const seed of seedsOf(5)) {
      await withOwn(
        () => new Sum(),
        async (cluster, leader, others) => {
          const rsms = others.map((id) => cluster.node(id).rsm<number, number, string>("own"));
          const submits = rsms.map(async (rsm) => {
            for (let i = 0; i < 50; i++) await rsm.submit(1);
          });
          await cluster.runtime.clock.sleep(60 * (seed % 6));
          cluster.crash(leader);
          await Promise.all(submits);
          expect(await rsms[1]!.query("total")).toBe(100);
        },
        seed,
      );
    }
  });
});

test("a client that reaches only one node is forwarded to the leader, also after a leader change", () =>
  withOwn(
    () => new Sum(),
    async (cluster, leader, [follower, other]) => {
      const { host, port } = cluster.addresses[follower - 1]!;
      const { clock, random } = cluster.runtime;
      const end = connectTo({
        runtime: { clock, random },
        sockets: socketsOf(cluster.cluster.client(9)),
        as: "client",
        host,
        port,
        clusterId: "kvraft",
        secret: cluster.secret,
      });
      const client = new Client<number, number, string, number>({
        name: GROUP_SERVICE,
        servers: [groupEnd(end, "own")],
        runtime: { clock, random },
      });
      for (let i = 1; i <= 10; i++) expect(await client.submit(1)).toBe(i);
      // The node cannot reach the leader, which has a majority with the third node. Later the third node leads.
      const ways = [
        [leader - 1, follower - 1],
        [follower - 1, leader - 1],
      ] as const;
      cluster.cluster.cut(ways);
      const submit = client.submit(1);
      await clock.sleep(20_000);
      await cluster.node(leader).transferLeadership("own", other);
      expect(await submit).toBe(11);
      cluster.cluster.heal(ways);
      expect(await client.query("total")).toBe(11);
    },
  ));

test("a command that exceeds the message size is refused on the leader's node too, and the group continues", () =>
  withNodes(
    async (cluster) => {
      await Promise.all(cluster.ids.map((id) => cluster.start(id, { stateMachines: { sum: new Sum() } })));
      for (const node of cluster.running) {
        await expect(node.clerk.put("k", "x".repeat(20_000))).rejects.toMatchObject({ code: "ENCODE" });
        await expect(node.rsm("sum").submit("x".repeat(20_000))).rejects.toMatchObject({
          code: "ENCODE",
          message: expect.stringMatching(/but the limit is 10000/) as string,
        });
      }
      await cluster.node(1).clerk.put("k", "v");
    },
    { settings: { limits: { maxClientFrameBytes: 10_000, maxFrameBytes: 20_000 } } },
  ));

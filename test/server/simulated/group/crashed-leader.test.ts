// @module-tag slow

// Whole nodes notice that their leader's process has died, and do not mistake a proxy or a firewall for that.

import { describe, expect, test } from "vitest";

import { socketsOf } from "../../../../sim/internal.js";
import { seedsOf } from "../../../harness/runner/depth.js";
import { kvOf, withNodes } from "../../../harness/sim/node-story.js";

const LOCAL = { conditions: { delayMs: [0.2, 0.4] }, disk: { syncMs: [2, 4] } };

/** Waits until the connections have lasted, and returns the leader's id and a client that has found it. */
async function settle(cluster) {
  const { clerk } = cluster.connect();
  await clerk.put("k", "finds the leader");
  await cluster.runtime.clock.sleep(3000);
  return { clerk, id: (await cluster.leader()).id };
}

async function msOf({ runtime: { clock } }, pending): Promise<number> {
  const began = clock.now();
  await pending;
  return clock.now() - began;
}

describe.each(["raft", "paxos"] as const)("%s", (engine) => {
  const story = (tell, options = {}) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        await tell(cluster, await settle(cluster));
      },
      { ...LOCAL, ...options, settings: { engine, ...options.settings } },
    );

  test.each(seedsOf(3))("a write and a watch resume within 150 ms of the leader's crash, seed %i", (seed) =>
    story(
      async (cluster, { clerk, id }) => {
        const change = cluster.connect().clerk.watch("new")[Symbol.asyncIterator]().next();
        await cluster.runtime.clock.sleep(100);
        cluster.crash(id);
        expect(await msOf(cluster, Promise.all([clerk.put("new", "v"), change]))).toBeLessThan(150);
      },
      { seed },
    ),
  );

  test("every group that the crashed node led has a new leader within 100 ms", () =>
    story(
      async (cluster, { id }) => {
        const groups = ["kv", "a", "b"];
        for (const group of groups) {
          const leader = await cluster.leader(group);
          if (leader.id !== id) await leader.transferLeadership(group, id);
        }
        await cluster.runtime.clock.sleep(500);
        cluster.crash(id);
        await cluster.runtime.clock.sleep(100);
        for (const node of cluster.running)
          for (const group of groups) expect([null, id]).not.toContain(node.leaderOf(group));
      },
      { settings: { groups: ["kv", "a", "b"] } },
    ));

  test.each(["loses power", "freezes"])("the followers of a leader that %s wait for their election timeout", (fault) =>
    story(async (cluster, { clerk, id }) => {
      if (fault === "freezes") cluster.machine(id).pause();
      else cluster.crash(id, true);
      expect(await msOf(cluster, clerk.put("k", "v"))).toBeGreaterThan(400);
    }),
  );

  test("a leader that a supervisor restarts before the redial is replaced early too", () =>
    story(
      async (cluster, { id }) => {
        const { term } = kvOf(cluster, id);
        cluster.crash(id);
        await cluster.start(id);
        expect(await msOf(cluster, cluster.leader())).toBeLessThan(300);
        expect(kvOf(cluster, id).term).toBeGreaterThan(term);
      },
      { conditions: { delayMs: [10, 10] }, disk: {} },
    ));

  test("a proxy that restarts in front of a working leader causes no election", () =>
    story(async (cluster, { id }) => {
      const { term } = kvOf(cluster, id);
      const stack = socketsOf(cluster.machine(id).host);
      const [[port, listener]] = stack.listeners;
      stack.listeners.delete(port);
      for (const socket of stack.sockets) if (socket.remotePort !== port) socket.reset();
      await cluster.runtime.clock.sleep(3000);
      const { peers } = cluster.node((id % 3) + 1).status();
      expect(peers.find((peer) => peer.id === id).error).toContain("ECONNREFUSED");
      stack.listeners.set(port, listener);
      expect(cluster.ids.map((each) => kvOf(cluster, each).term)).toEqual([term, term, term]);
    }));

  test("a node with a long election timeout still comes last", () =>
    withNodes(
      async (cluster) => {
        const settingsOf = (id) => (id === 1 ? { electionTimeout: 1000, heartbeatInterval: 100 } : {});
        await Promise.all(cluster.ids.map((id) => cluster.start(id, settingsOf(id))));
        for (let kill = 0; kill < 5; kill++) {
          const { id } = await settle(cluster);
          expect(id).not.toBe(1);
          cluster.crash(id);
          await cluster.runtime.clock.sleep(100);
          expect(cluster.node(1).leaderOf("kv")).toBe(5 - id);
          await cluster.start(id);
        }
      },
      { ...LOCAL, settings: { engine } },
    ));
});

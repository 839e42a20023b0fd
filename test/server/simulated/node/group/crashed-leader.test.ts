// @module-tag slow

// Whole nodes notice that their leader's process has died, and do not mistake a proxy or a firewall for that.

import { describe, expect, test } from "vitest";

import { PROXY_CLOSINGS, socketsOf, TcpProxy } from "../../../../../sim/internal.js";
import { seedsOf } from "../../../../harness/runner/depth.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

const LOCAL = { conditions: { delayMs: [0.2, 0.4] }, disk: { syncMs: [2, 4] } };
/** The longest pause of a client between two rounds of attempts (service/client/retry-loop.ts). */
const MAX_BACKOFF_MS = 100;
/** Under `LOCAL`, an attempt at each node and the commit of a write take less than this. */
const ROUND_AND_COMMIT_MS = 10;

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

describeVariants(["raft", "paxos"] as const)("%s", (engine) => {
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
        for (const node of cluster.running) {
          for (const group of groups) expect([null, id]).not.toContain(node.leaderOf(group));
        }
      },
      { settings: { groups: ["kv", "a", "b"] } },
    ));

  test.each(["loses power", "freezes"])("the followers of a leader that %s wait for their election timeout", (fault) =>
    story(async (cluster, { clerk, id }) => {
      if (fault === "freezes") {
        cluster.machine(id).pause();
      } else {
        cluster.crash(id, true);
      }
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

  describe.each(PROXY_CLOSINGS)("behind proxies that close by %s", (closing) => {
    const proxiedStory = (tell) =>
      withNodes(
        async (cluster) => {
          const proxies = cluster.ids.map((id) => new TcpProxy(cluster.machine(id).host, closing));
          await cluster.startAll();
          const { clerk, id } = await settle(cluster);
          await tell(cluster, { clerk, id, proxy: proxies[id - 1] });
        },
        { ...LOCAL, settings: { engine } },
      );

    // The followers give a peer that hangs up 50 ms to connect again. Meanwhile the client's backoff grows, and it may
    // begin a wait of up to `MAX_BACKOFF_MS` just before the election ends.
    test("a crashed leader is replaced within 100 ms, and a write resumes at the client's next attempt", () =>
      proxiedStory(async (cluster, { clerk, id }) => {
        cluster.crash(id);
        const write = msOf(cluster, clerk.put("k", "v"));
        const electionMs = await msOf(cluster, cluster.leader());
        expect(electionMs).toBeLessThan(100);
        expect(await write).toBeLessThan(electionMs + MAX_BACKOFF_MS + ROUND_AND_COMMIT_MS);
        const { peers } = cluster.node((id % 3) + 1).status();
        expect(peers.find((peer) => peer.id === id).error).not.toContain("ECONNREFUSED");
      }));

    test("the followers of a leader that loses power wait for their election timeout", () =>
      proxiedStory(async (cluster, { clerk, id }) => {
        cluster.crash(id, true);
        expect(await msOf(cluster, clerk.put("k", "v"))).toBeGreaterThan(400);
      }));

    test.each([
      ["reload", 0],
      ["reload", 1000],
      ["restart", 0],
      ["restart", 3000],
    ])("a %s of the leader's proxy that takes %i ms causes no election", (fault, forMs) =>
      proxiedStory(async (cluster, { clerk, id, proxy }) => {
        const { term } = kvOf(cluster, id);
        const { sockets } = socketsOf(cluster.machine(id).host);
        const before = [...sockets];
        proxy[fault](forMs);
        await cluster.runtime.clock.sleep(500);
        const { error } = cluster
          .node((id % 3) + 1)
          .status()
          .peers.find((peer) => peer.id === id);
        expect(String(error).includes("ECONNREFUSED")).toBe(fault === "restart" && forMs > 500);
        await cluster.runtime.clock.sleep(3000);
        await clerk.put("k", "v");
        expect(cluster.ids.map((each) => kvOf(cluster, each).term)).toEqual([term, term, term]);
        // Only the leader's own connections to its two followers have survived.
        const { port } = cluster.addressOf(id);
        expect(before.filter((socket) => sockets.has(socket))).toEqual(
          before.filter(({ remotePort }) => remotePort === port),
        );
      }),
    );
  });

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

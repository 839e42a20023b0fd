// @module-tag slow

import { expect, test } from "vitest";

import { testVariants } from "../../../harness/runner/variants.js";
import { withNodes } from "../../../harness/sim/node-story.js";

testVariants(["raft", "paxos"] as const)("clients of one address outlive every node that they knew, on %s", (engine) =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { host, port } = cluster.addressOf(1);
      const [idle, busy] = [0, 1].map(() => cluster.connect({ nodes: [{ host, port } as never] })) as [
        ReturnType<typeof cluster.connect>,
        ReturnType<typeof cluster.connect>,
      ];
      await idle.ready();
      const lock = await busy.clerk.lock("l", { ttlMs: 3000 });
      const seen: unknown[] = [];
      void (async () => {
        for await (const { changes } of busy.clerk.watch("log")) seen.push(changes[0]?.entry?.value);
      })();
      for (const id of [2, 3]) {
        await cluster.join(id, {}, [id - 1]);
        const appended = busy.clerk.append("log", String(id));
        await busy.members.replace(id - 1, cluster.addressOf(id));
        await appended;
        // A removed node's process exits.
        await cluster.node(id - 1).close();
        cluster.crash(id - 1);
      }
      expect(await idle.clerk.get("log", { timeoutMs: 2000 })).toBe("23");
      await cluster.runtime.clock.sleep(3000);
      await busy.clerk.append("log", "4");
      await cluster.until(() => seen.length >= 3);
      expect(seen).toEqual(["2", "23", "234"]);
      expect(lock.signal.aborted).toBe(false);
      expect([idle.nodes, idle.describeOutage()]).toEqual([[3], ""]);
    },
    { nodes: 1, spares: 2, settings: { engine } },
  ),
);

test("a client that has added nodes can do without its only address at once", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk, members } = cluster.connect();
      await clerk.put("k", "a");
      await Promise.all([cluster.join(2), cluster.join(3)]);
      for (const id of [2, 3]) await members.add(cluster.addressOf(id));
      cluster.crash(1);
      expect(await clerk.get("k", { timeoutMs: 10_000 })).toBe("a");
    },
    { nodes: 1, spares: 2 },
  ));

test("a client that has missed a change of members follows a new member at an old member's address", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { host, port } = cluster.addressOf(2);
      const { members } = cluster.connect();
      await cluster.join(2);
      await members.add({ id: 2, host, port });
      const client = cluster.connect({ nodes: [`${host}:${port}`] });
      // The client never reaches node 1, which would tell it of the change.
      cluster.cluster.network.link(cluster.cluster.client(1).name, cluster.addressOf(1).host).cut();
      await client.clerk.put("k", "a");
      const link = cluster.cluster.network.link(host, cluster.cluster.client(1).name);
      link.cut();
      await members.remove(2);
      cluster.crash(2);
      await cluster.join(2, { myid: 3, dataDir: "/new" });
      await members.add({ id: 3, host, port });
      expect(client.nodes).toEqual([1, 2]);

      link.heal();
      expect(await client.clerk.get("k", { timeoutMs: 20_000 })).toBe("a");
      expect(client.nodes).toEqual([1, 3]);
    },
    { nodes: 1, spares: 1 },
  ));

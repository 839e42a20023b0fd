// @module-tag slow

import { expect, test } from "vitest";

import { withNodes } from "../../harness/sim/node-story.js";

test.each(["raft", "paxos"] as const)("clients of one address outlive every node that they knew, on %s", (engine) =>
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
      expect([idle.nodes, idle.whyNot()]).toEqual([[3], ""]);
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

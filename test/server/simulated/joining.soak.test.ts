import { describe, expect, test } from "vitest";

import { kvOf } from "../../harness/sim/node-story.js";
import { story, untilRemoved } from "./joining.shared.js";

describe.each(["raft", "paxos"] as const)("%s", (engine) => {
  const settings = { engine };

  test(
    "a node that lags follows a leader that has taken over a known id at a new address",
    story(
      async (cluster, members, clerk) => {
        // The node that is replaced still runs, and leads the group that takes the request.
        await (await cluster.leader("users")).transferLeadership("users", 2);
        const removed = untilRemoved(cluster.node(2));
        cluster.crash(5);
        const successor = await cluster.join(6, { myid: 2 });
        await members.replace(2, { ...cluster.addressOf(6), id: 2 });
        await removed;
        await clerk.append("k", "b");
        const leader = successor.leaderOf("kv") as number;
        if (leader !== 2) await cluster.node(leader).transferLeadership("kv", 2);
        await cluster.start(5);
        await cluster.until(() => kvOf(cluster, 5).store!.revision === 2);
        expect(successor.leaderOf("kv")).toBe(2);
      },
      { settings, nodes: 5, spares: 1 },
    ),
  );

  test(
    "a node that was down catches up from members none of which it knows",
    story(
      async (cluster, members, clerk) => {
        cluster.crash(3);
        await Promise.all([cluster.join(4), cluster.join(5)]);
        await members.add(cluster.addressOf(4));
        await members.add(cluster.addressOf(5));
        for (const id of [1, 2]) {
          await members.remove(id);
          cluster.crash(id);
        }
        await clerk.append("k", "b");
        const late = await cluster.start(3);
        expect(await late.clerk.get("k")).toBe("ab");
        await cluster.until(() => String(late.status().peers.map(({ id }) => id)) === "4,5");
        cluster.crash(4);
        await clerk.append("k", "c");
      },
      { settings },
    ),
  );
});

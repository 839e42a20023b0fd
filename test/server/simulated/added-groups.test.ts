import { describe, expect, test } from "vitest";

import { leadersOf, MORE, QUIET_MS, restart, write, storyOn } from "./added-groups.shared.js";

describe.each(["raft", "paxos"] as const)("%s", (engine) => {
  const story = storyOn(engine);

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
});

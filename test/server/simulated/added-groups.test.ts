import { describe, expect, test } from "vitest";

import { leadersOf, MORE, QUIET_MS, restart, write, storyOn } from "./added-groups.shared.js";

describe.each(["raft", "paxos"] as const)("%s", (engine) => {
  const story = storyOn(engine);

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

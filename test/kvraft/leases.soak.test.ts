import { describe, expect, test } from "vitest";

import { PAXOS, RAFT } from "../../tools/labs/subjects.js";
import { storyOn } from "./leases.shared.js";

describe.each([RAFT, PAXOS])("$name", (engine) => {
  const story = storyOn(engine);

  test(
    "many equal TTLs expire in a few bounded entries, without an election",
    story(async ({ clerk, clock, cluster, restart }) => {
      await Promise.all(Array.from({ length: 20_000 }, (_, i) => clerk.put(`k${i}`, "", { ttlMs: 5000 })));
      await restart();
      const leader = cluster.node(await cluster.leader());
      await clerk.put("stays", "");
      const before = leader.raft.status();
      let { keys } = leader.status();
      for (; keys > 1; { keys } = leader.status()) {
        await clock.sleep(1);
        expect(keys - leader.status().keys).toBeLessThanOrEqual(4000);
      }
      const after = leader.raft.status();
      expect(after.term).toBe(before.term);
      expect(after.lastIndex - before.lastIndex).toBeLessThan(60);
    }),
  );
});

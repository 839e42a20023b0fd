import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { allGroups } from "../../../server/protocol/status.js";
import { expectAgreement, inSituation, SITUATIONS } from "./health.shared.js";

describe.each(Object.entries(SITUATIONS))("%s", (_, situation) => {
  test.each(ENGINE_NAMES)("all statements agree (%s)", (engine) =>
    inSituation(situation, engine, (pool, client) => expectAgreement(situation, pool, client)),
  );

  // No situation has more than one spare voter, and then every voter is stoppable. So these are all the sets that may fail.
  test.for(situation.stoppable)("every group goes on without node %i", (victim) =>
    inSituation(situation, "raft", async ({ net }, { clerk }) => {
      if (net.machine(victim).node !== null) net.crash(victim, true);
      await clerk.put("k", "after", { timeoutMs: 10_000 });
      await net.runtime.clock.sleep(3000);
      const groups = net.running.flatMap((node) => Object.entries(allGroups(node.status())));
      expect(groups.flatMap(([name, { isSettled }]) => (isSettled ? name : [])).sort()).toEqual(["kv", "users"]);
    }),
  );
});

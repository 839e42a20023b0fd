import { describe, expect, test } from "vitest";

import { describePlan } from "../../../tools/cli/sweep/format.js";
import { recordPlan } from "../../../tools/inspector/index.js";
import { checkPlan, generatePlan, runPlan } from "../../../tools/sweep/index.js";

const SCENARIO_MARKS = [
  ["expiring", "ttlOutlivedLeader", /\d+ puts with a TTL/],
  ["queued", "waiterCancelled", /\d+ waiters for/],
  ["watched", "watchCancelled", /\d+ late watches of \d+ writes/],
  ["scheduled", "wrongClockRead", /a job on \d machines with \d clock errors/],
  ["etcd", "etcdWatchMoved", /\d+ etcd calls and \d etcd watches/],
] as const;

describe("scale loads", () => {
  test.each(SCENARIO_MARKS)(
    "the scenario %s violates no invariant on either engine, and reaches %s",
    async (scenario, mark, description) => {
      const reached = new Set<string>();
      for (const [seed, engine] of [[1, "raft"] as const, [2, "paxos"] as const]) {
        const plan = checkPlan(JSON.parse(JSON.stringify({ ...generatePlan(seed, engine, scenario), faults: [] })));
        expect(describePlan(plan)).toMatch(description);
        const { coverage, violation } = await runPlan(plan);
        expect(violation).toBeNull();
        for (const name of Object.keys(coverage)) reached.add(name);
      }
      expect(reached).toContain(mark);
    },
  );

  test("the inspector describes etcd's commands", async () => {
    const { outcome, record } = await recordPlan({ ...generatePlan(1, "raft", "etcd"), faults: [] });
    expect(outcome.violation).toBeNull();
    expect(JSON.stringify(record)).toMatch(/compare ~[^"]*: put ~/);
  });
});

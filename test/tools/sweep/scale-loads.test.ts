import { describe, expect, test } from "vitest";

import { describePlan } from "../../../tools/cli/sweep/format.js";
import { recordPlan } from "../../../tools/inspector/index.js";
import {
  checkPlan,
  generatePlan,
  type Outcome,
  type Plan,
  runPlan,
  scaleClientCount,
} from "../../../tools/sweep/index.js";
import { shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { SEED, seedsOf } from "../../harness/runner/depth.js";

/** Shrinks a plan without running it: a candidate fails if `fails` says so. */
async function shrunk(plan: Plan, fails: (candidate: Plan) => boolean): Promise<Plan> {
  const violation = { rule: "a rule", message: "", atMs: plan.chaosMs, seq: 1 };
  const run = async (candidate: Plan): Promise<Outcome> =>
    ({ violation: fails(candidate) ? violation : null }) as Outcome;
  return checkPlan((await shrinkPlan(plan, { run }))?.plan);
}

describe("scale loads", () => {
  test("a few seeds get one, and all others keep the plan that they have without scale loads, plus buyers", () => {
    let count = 0;
    let etcdCount = 0;
    for (const seed of seedsOf(150)) {
      const plan = generatePlan(seed);
      const general = generatePlan(seed, "raft", "general");
      expect(scaleClientCount(general)).toBe(0);
      if (plan.etcdLoad !== undefined) {
        etcdCount++;
      } else if (scaleClientCount(plan) > 0) {
        count++;
      } else {
        const workers = plan.workers?.filter(({ errands }) => errands[0]?.kind !== "sale");
        expect(JSON.stringify({ ...plan, workers })).toBe(JSON.stringify(general));
      }
    }
    expect(count).toBeGreaterThan(5);
    expect(count).toBeLessThan(20);
    expect(etcdCount).toBeGreaterThan(7);
    expect(etcdCount).toBeLessThan(25);
  });

  test("the inspector shows the clients of a load", { tags: "slow" }, async () => {
    const plan = { ...generatePlan(SEED, "raft", "watched"), faults: [], chaosMs: 100 };
    const { outcome, record } = await recordPlan(plan);
    expect(outcome.violation).toBeNull();
    expect(record.clients).toBe(plan.clients.length + 3);
  });

  test("shrinking keeps only the part of a load that the failure needs", async () => {
    const { queueLoad } = generatePlan(SEED, "raft", "queued");
    const { watchLoad } = generatePlan(SEED, "raft", "watched");
    const plan = { ...generatePlan(SEED, "raft", "expiring"), queueLoad, watchLoad } as Plan;

    const burst = await shrunk(plan, ({ expiryLoad }) => expiryLoad?.bursts.some(({ count }) => count >= 2) === true);
    expect(burst.expiryLoad).toEqual({ bursts: [expect.objectContaining({ count: 2 })] });
    expect([burst.queueLoad, burst.watchLoad]).toEqual([undefined, undefined]);

    const queue = await shrunk(plan, (candidate) => (candidate.queueLoad?.waiters.length ?? 0) >= 3);
    expect(queue.queueLoad?.waiters).toHaveLength(3);

    const watch = await shrunk(plan, ({ watchLoad: load }) => !!load?.watches.length && load.writes.length > 0);
    expect(watch.watchLoad).toMatchObject({ watches: [{}], writes: [{ count: 1 }] });
  });

  test.each(SCENARIO_MARKS)(
    "the scenario %s violates no invariant on either engine, and reaches %s",
    { tags: "slow" },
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

  test("the inspector describes etcd's commands", { tags: "slow" }, async () => {
    const { outcome, record } = await recordPlan({ ...generatePlan(SEED, "raft", "etcd"), faults: [] });
    expect(outcome.violation).toBeNull();
    expect(JSON.stringify(record)).toMatch(/compare ~[^"]*: put ~/);
  });
});

const SCENARIO_MARKS = [
  ["expiring", "ttlOutlivedLeader", /\d+ puts with a TTL/],
  ["queued", "waiterCancelled", /\d+ waiters for/],
  ["watched", "watchCancelled", /\d+ late watches of \d+ writes/],
  ["scheduled", "wrongClockRead", /a job on \d machines with \d clock errors/],
  ["popular", "readAmongWrites", /\d+ overlapping calls of one key/],
  ["etcd", "etcdWatchMoved", /\d+ etcd calls and \d etcd watches/],
] as const;

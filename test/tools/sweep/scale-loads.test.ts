// @module-tag slow

import { describe, expect, test } from "vitest";

import { describePlan } from "../../../tools/cli/sweep/format.js";
import { recordPlan } from "../../../tools/visualizer/index.js";
import {
  checkPlan,
  generatePlan,
  type Outcome,
  type Plan,
  runPlan,
  scaleClientCount,
} from "../../../tools/sweep/index.js";
import { shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { FIXED_SEED, SEED, seedsOf } from "../../harness/runner/depth.js";

/** Shrinks a plan without running it: a candidate fails if `fails` says so. */
async function shrunk(plan: Plan, fails: (candidate: Plan) => boolean): Promise<Plan> {
  const violation = { rule: "a rule", message: "", atMs: plan.chaosMs, seq: 1 };
  const run = async (candidate: Plan): Promise<Outcome> =>
    ({ violation: fails(candidate) ? violation : null }) as Outcome;
  return checkPlan((await shrinkPlan(plan, { run }))?.plan);
}

describe("scale loads", () => {
  test("a few seeds get one", () => {
    const plans = seedsOf(150, FIXED_SEED).map((seed) => generatePlan(seed));
    const etcdCount = plans.filter((plan) => plan.etcdLoad !== undefined).length;
    const count = plans.filter((plan) => plan.etcdLoad === undefined && scaleClientCount(plan) > 0).length;
    expect(count).toBeGreaterThan(5);
    expect(count).toBeLessThan(20);
    expect(etcdCount).toBeGreaterThan(7);
    expect(etcdCount).toBeLessThan(25);
  });

  test("all other seeds keep the plan that they have without scale loads, plus buyers", () => {
    for (const seed of seedsOf(150)) {
      const plan = generatePlan(seed);
      const general = generatePlan(seed, "raft", "general");
      expect(scaleClientCount(general)).toBe(0);
      if (plan.etcdLoad !== undefined || scaleClientCount(plan) > 0) continue;
      const workers = plan.workers?.filter(({ errands }) => errands[0]?.kind !== "sale");
      expect(JSON.stringify({ ...plan, workers })).toBe(JSON.stringify(general));
    }
  });

  test("the visualizer shows the clients of a load", async () => {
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

  test("in the etcd load, a TTL also runs while its put waits at the leader", async () => {
    // In each round, one call opens the session, the disks hang under the next, and the third waits for that one.
    // About one call in eight is a put with a TTL.
    const hangs = Array.from({ length: 30 }, (_, round) => 3000 * (round + 1));
    const times = hangs.flatMap((atMs) => [atMs - 500, atMs + 10, atMs + 60]);
    const calls = times.map((atMs) => ({ kind: "clerk" as const, atMs, seed: atMs }));
    for (const seed of seedsOf(2)) {
      const base = generatePlan(seed, "paxos", "etcd");
      const servers = Array.from({ length: base.servers }, (_, server) => server);
      const plan: Plan = {
        ...base,
        chaosMs: 95_000,
        upgrades: [],
        clocks: { machine: 0, faults: [], checks: [] },
        faults: hangs.flatMap((atMs) => servers.map((server) => ({ kind: "diskHung", atMs, forMs: 400, server }))),
        etcdLoad: { calls, watches: [] },
      };
      expect((await runPlan(plan)).violation, `seed ${seed}`).toBeNull();
    }
  });

  test("the visualizer describes etcd's commands", async () => {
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

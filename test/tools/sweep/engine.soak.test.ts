import { describe, expect, test } from "vitest";

import {
  type ClusterEvent,
  type ClusterEventOf,
  type ClusterObserver,
  generatePlan,
  type Outcome,
  type Plan,
  runPlan,
  runSeed,
} from "../../../tools/sweep/index.js";

const SEEDS = Array.from({ length: 12 }, (_, i) => 300 + i);

/** Keeps what can be compared of every event. */
function recorder(): ClusterObserver & { readonly events: string[] } {
  const events: string[] = [];
  return { events, any: ({ seq, atMs, type }) => void events.push(`${seq} ${atMs} ${type}`) };
}

describe("sweep engine", () => {
  test("the same seed gives the same run, also among others", async () => {
    const alone: Outcome[] = [];
    for (const seed of SEEDS) alone.push(await runSeed(seed));
    expect(new Set(alone.map(({ hash }) => hash)).size).toBe(SEEDS.length);
    expect(await Promise.all(SEEDS.map((seed) => runSeed(seed)))).toEqual(alone);
  });

  test("observing a run does not change it", async () => {
    for (const seed of SEEDS.slice(0, 5)) {
      const watched = recorder();
      const outcome = await runSeed(seed, { observers: [watched] });
      expect(await runSeed(seed)).toEqual(outcome);
      // Every number from 1 on is told exactly once.
      expect(watched.events.map((line) => Number(line.split(" ")[0]))).toEqual(watched.events.map((_, i) => i + 1));
      expect(watched.events.length).toBeGreaterThanOrEqual(outcome.events);
    }
  });

  test("without one of its faults, a run is the same until that fault would have been injected", async () => {
    const plan = generatePlan(SEEDS.find((seed) => generatePlan(seed).faults.length > 8)!);
    const left = plan.faults.at(-1)!;
    const whole = recorder();
    const part = recorder();
    await runPlan(plan, { observers: [whole] });
    await runPlan({ ...plan, faults: plan.faults.slice(0, -1) }, { observers: [part] });
    const isBefore = (line: string): boolean => Number(line.split(" ")[1]) < left.atMs;
    expect(part.events.filter(isBefore)).toEqual(whole.events.filter(isBefore));
    expect(part.events).not.toEqual(whole.events);
  });

  test("an intervention changes the run from its event on, and nothing before", async () => {
    // Without faults: a server that sleeps or is down would not notice.
    const plan: Plan = { ...generatePlan(301), faults: [] };
    const events: ClusterEvent[] = [];
    await runPlan(plan, { observers: [{ any: (event) => void events.push(event) }] });
    const arrived = events.find(
      (event) =>
        event.type === "delivered" &&
        event.seq > 500 &&
        event.message.method === "Raft.AppendEntries" &&
        event.message.leg === "request",
    ) as ClusterEventOf<"delivered">;
    const sent = { seq: arrived.message.id };
    const struck: Record<string, string[]> = {};
    const EACH = Array.from({ length: plan.servers - 1 }, (_, i) => i + 1);
    for (const action of [
      { type: "drop" },
      { type: "delay", byMs: 40 },
      { type: "duplicate", byMs: 5 },
      { type: "crash", server: 0, power: true, forMs: 100 },
      { type: "cut", links: [...EACH.map((i) => [0, i] as const), ...EACH.map((i) => [i, 0] as const)], forMs: 900 },
    ] as const) {
      const forked: ClusterEvent[] = [];
      const observer: ClusterObserver = { any: (event) => void forked.push(event) };
      const outcome = await runPlan({ ...plan, interventions: [{ seq: sent.seq, action }] }, { observers: [observer] });
      expect(outcome.violation).toBeNull();
      const lines = (list: ClusterEvent[]): string[] => list.map(({ type, atMs }) => `${type} ${atMs}`);
      expect(lines(forked).slice(0, sent.seq)).toEqual(lines(events).slice(0, sent.seq));
      expect(lines(forked), action.type).not.toEqual(lines(events));
      struck[action.type] = forked
        .filter((event) => event.seq >= sent.seq)
        .map((event) => (event.type === "dropped" || event.type === "crashed" ? event.why : ""));
    }
    expect(struck["drop"]).toContain("intervention");
    expect(struck["crash"]).toContain("intervention");
    expect(struck["cut"]).toContain("cut");
  });

  test("a plan goes through JSON unchanged, and so does its run", async () => {
    for (const seed of SEEDS) {
      const plan = generatePlan(seed);
      const copy = JSON.parse(JSON.stringify(plan)) as Plan;
      expect(copy).toEqual(plan);
      expect(generatePlan(seed)).toEqual(plan);
    }
    const plan = generatePlan(7);
    expect(await runPlan(JSON.parse(JSON.stringify(plan)) as Plan)).toEqual(await runPlan(plan));
  });
});

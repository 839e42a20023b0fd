// @module-tag quick

import { describe, expect, test } from "vitest";

import { pairLines } from "../../../tools/cli/sweep/fleet.js";
import { describeStop } from "../../../tools/cli/sweep/format.js";
import { parseSeedList } from "../../../tools/cli/sweep/seed-list.js";
import { checkFleetPlan, FEATURES, generateFleetPlan, pairsOf, runFleet } from "../../../tools/sweep/fleet/index.js";
import { Ledger } from "../../../tools/sweep/fleet/ledger.js";
import type { Outcome } from "../../../tools/sweep/index.js";
import { shrinkFleet, Tally } from "../../../tools/sweep/runner/index.js";
import { FIXED_SEED, SEED, seedsOf } from "../../harness/runner/depth.js";
import { expectWarnings } from "../../harness/warnings.js";

const PASSED: Outcome = {
  seed: SEED,
  ok: true,
  violation: null,
  hash: "",
  events: 0,
  steps: 0,
  simulatedMs: 0,
  operations: 0,
  unanswered: 0,
  coverage: {},
};

describe("the ledger", () => {
  /** Appends 0 and 2 are acknowledged at 10 and 30 ms, and 1 has no reply. */
  function threeAppends(): Ledger {
    const ledger = new Ledger();
    for (const atMs of [10, null, 30]) ledger.begin("k").acknowledgedAtMs = atMs;
    return ledger;
  }

  test.each(["0 2 ", "0 1 2 "])("accepts %j", (value) => {
    expect(threeAppends().problemOf("k", value, 40)).toBeNull();
  });

  test.each([
    ["0 1 ", "the append of 2 was acknowledged"],
    ["", "the append of 0 was acknowledged"],
    ["0 0 2 ", "0 is repeated"],
    ["2 0 ", "0 is repeated, out of order"],
    ["0 2 3 ", "3 is repeated, out of order or invented"],
  ])("rejects %j", (value, problem) => {
    expect(threeAppends().problemOf("k", value, 40)).toContain(problem);
  });

  test("excuses only the writes that a restored backup may lack", () => {
    const ledger = threeAppends();
    ledger.restore(20);
    expect(ledger.problemOf("k", "0 ", 40)).toBeNull();
    expect(ledger.problemOf("k", "2 ", 40)).toContain("the append of 0 was acknowledged");
  });
});

describe("the plan of a fleet", () => {
  test("survives being saved", () => {
    for (const seed of seedsOf(50)) {
      const plan = generateFleetPlan(seed);
      expect(checkFleetPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
    }
  });

  test("is refused if its clusters need more machines than it has", () => {
    const plan = generateFleetPlan(1);
    expect(() => checkFleetPlan({ ...plan, stores: [...plan.stores, ...plan.stores], machines: 1 })).toThrow(
      "machines must be at least",
    );
  });

  test("is refused if it has a fault that a fleet cannot inject", () => {
    const plan = generateFleetPlan(1);
    const steps = [{ ...plan.steps[0]!, faults: [{ kind: "stepDown", atMs: 0, forMs: 0 }] }];
    expect(() => checkFleetPlan({ ...plan, steps })).toThrow("steps[0].faults[0].kind");
  });

  test("shrinks to the step that its failure needs", async () => {
    const before = generateFleetPlan(1);
    const { choices } = before.steps[2]!;
    const failed = { ...PASSED, ok: false, violation: { rule: "a rule", message: "", atMs: 0, seq: 1 } };
    const shrunk = await shrinkFleet(before, async ({ steps }) =>
      steps.some((step) => step.choices === choices) ? failed : PASSED,
    );
    expect(shrunk?.plan.steps).toMatchObject([{ choices, faults: [] }]);
  });

  test("stops shrinking at a signal, with the smallest plan so far", async () => {
    const before = generateFleetPlan(1);
    const failed = { ...PASSED, ok: false, violation: { rule: "a rule", message: "", atMs: 0, seq: 1 } };
    const stop = new AbortController();
    const shrunk = await shrinkFleet(before, async () => failed, {
      signal: stop.signal,
      onSmaller: () => stop.abort(),
    });
    expect(shrunk).toMatchObject({ runs: 2, isDone: false });
    expect(describeStop(shrunk!, before, "small.json", { fleet: true })).toContain("sweep --fleet --shrink small.json");
  });
});

test("the table of pairs has a count for each supported pair, and a dash for etcd with shards", () => {
  const tally = new Tally();
  tally.add({ ...PASSED, coverage: Object.fromEntries(pairsOf(["add", "etcd"]).map((pair) => [pair, 1])) });
  const row = pairLines(tally).find((line) => / etcd /.test(line))!;
  const [, , ...cells] = row.trim().split(/ +/);
  const cellOf = (feature: (typeof FEATURES)[number]) => cells[FEATURES.indexOf(feature)];
  expect([cellOf("add"), cellOf("remove"), cellOf("sharded"), cellOf("etcd")]).toEqual(["1", "0", "-", "1"]);
});

test("a list of seeds keeps those of fleets apart", () => {
  const list = "1 plain\nfleet 2 a stranger\nfleet paxos 3 another\nshards 4 a move\n";
  expect([parseSeedList(list, "raft", "fleet"), parseSeedList(list, "paxos", "fleet")]).toEqual([[2], [3]]);
});

test(
  "the warning of a simulated backup is a line of its run, and no warning of the sweep",
  { tags: "slow" },
  async () => {
    expectWarnings();
    const drawn = generateFleetPlan(FIXED_SEED);
    const stores = [{ ...drawn.stores[0], home: { size: 1 }, shards: 0, isHomeGroup: false, groups: [] }];
    // The files stay away for a random time, so several backups try to meet that.
    const steps = [1, 2, 3].flatMap((choices) => [
      { kind: "moveFiles", choices, pauseMs: 0, overlaps: true, faults: [] },
      { kind: "backup", choices, pauseMs: 2000, overlaps: false, faults: [] },
    ]);
    const lines = [];
    const { violation } = await runFleet({ ...drawn, stores, steps }, { onLine: (line) => lines.push(line) });
    expect(violation).toBeNull();
    expect(lines.join("\n")).toContain("it is read from the memory of node");
  },
);

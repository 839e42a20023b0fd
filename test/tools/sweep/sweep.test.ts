import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, describe, expect, test } from "vitest";

import { readPlan } from "../../../tools/cli/sweep/files.js";
import { coverageLines, describePlan, describeStop, failureLine } from "../../../tools/cli/sweep/format.js";
import { parseSeedList } from "../../../tools/cli/sweep/seed-list.js";
import { generatePlan, type Outcome, PAXOS_MARKS, type Plan, testOfPlan } from "../../../tools/sweep/index.js";
import { checkPlanRun, DETERMINISM, shrinkPlan, type Shrunk, Tally } from "../../../tools/sweep/runner/index.js";
import { runSeeds } from "../../../tools/sweep/runner/pool.js";
import { kvraft } from "../../harness/process/command-line.js";
import { byDepth } from "../../harness/runner/depth.js";

const SEEDS = byDepth([3, 1], [3, 1, 2]);

const folder = mkdtempSync(join(tmpdir(), "kvraft-sweep-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const good: Outcome = {
  seed: 1,
  ok: true,
  violation: null,
  hash: "h",
  events: 1,
  steps: 1,
  simulatedMs: 1,
  operations: 1,
  unanswered: 0,
  coverage: {},
};

const broken = (plan: Plan, rule = "a rule"): Outcome => ({
  ...good,
  seed: plan.seed,
  ok: false,
  violation: { rule, message: "so it was", atMs: plan.chaosMs, seq: 1 },
});

const kindsOf = (plan: Plan): string[] =>
  plan.clients.flatMap(({ operations }) => operations.map(({ kind, key }) => `${kind} ${key}`));

/** A plan that has what the tests below look for. */
function rich(): Plan {
  for (let seed = 1; ; seed++) {
    const plan = generatePlan(seed);
    const appends = kindsOf(plan).filter((words) => words.startsWith("append"));
    if (plan.faults.length > 10 && plan.faults.some(({ kind }) => kind === "crashLeader") && appends.length > 5) {
      return plan;
    }
  }
}

describe("a sweep", () => {
  test("a failure is reported in one line, with all that is needed to reproduce it", () => {
    const plan = generatePlan(7);
    const line = failureLine(broken(plan), describePlan(plan), { engine: "raft" }, "abc1234");
    expect(line).not.toContain("\n");
    expect(line).toContain("FAILED seed 7 of abc1234 [");
    expect(line).toContain("a rule: so it was | replay: npx kvraft sweep --replay 7");
    const paxos = generatePlan(7, "paxos");
    expect(failureLine(broken(paxos), describePlan(paxos), { engine: "paxos" }, "abc1234")).toMatch(
      / of paxos.*replay: npx kvraft sweep --engine paxos --replay 7$/,
    );
  });

  test("runs every seed once and sums up the coverage", { tags: "slow" }, async () => {
    const tally = new Tally();
    await runSeeds(SEEDS.values(), {
      engine: "raft",
      workers: 1,
      checkDeterminism: true,
      stuckMs: 60_000,
      signal: new AbortController().signal,
      onOutcome: (outcome) => tally.add(outcome),
    });
    expect(tally.seeds).toBe(SEEDS.length);
    expect(tally.failures).toEqual([]);
    expect(tally.reached("electionWon").seeds).toBe(SEEDS.length);
    expect(tally.neverReached).not.toContain("electionWon");
    expect(coverageLines(tally).join("\n")).toMatch(
      new RegExp(`electionWon +${SEEDS.length} +\\d+ {2}a leader was elected`),
    );
  });

  test("of Paxos has its own coverage marks, and deterministic runs", { tags: "slow" }, async () => {
    const tally = new Tally(PAXOS_MARKS);
    await runSeeds(SEEDS.values(), {
      engine: "paxos",
      workers: 1,
      checkDeterminism: true,
      stuckMs: 60_000,
      signal: new AbortController().signal,
      onOutcome: (outcome) => tally.add(outcome),
    });
    expect(tally.failures).toEqual([]);
    expect(tally.reached("phase1Won").seeds).toBe(SEEDS.length);
    expect(coverageLines(tally).join("\n")).toMatch(
      new RegExp(`phase1Won +${SEEDS.length} +\\d+ {2}a server took over for the whole log`),
    );
    expect(tally.neverReached).not.toContain("electionWon");
  });

  test("starts no more seeds after it is stopped", { tags: "slow" }, async () => {
    const stop = new AbortController();
    const seeds: number[] = [];
    await runSeeds([1, 2, 3].values(), {
      engine: "raft",
      workers: 1,
      checkDeterminism: false,
      stuckMs: 60_000,
      signal: stop.signal,
      onOutcome: ({ seed }) => {
        seeds.push(seed);
        stop.abort();
      },
    });
    expect(seeds).toEqual([1]);
  });

  test("a nondeterministic run is a violation", { tags: "slow" }, async () => {
    const plan = generatePlan(1);
    let heartbeatMs = 50;
    const moody = {
      ...plan,
      get raft() {
        return { ...plan.raft, heartbeatMs: heartbeatMs++ };
      },
    };
    expect((await checkPlanRun(moody, { checkDeterminism: true })).violation?.rule).toBe(DETERMINISM);
    expect((await checkPlanRun(plan, { checkDeterminism: true })).violation).toBeNull();
  });
});

describe("shrinking", () => {
  test("keeps only the one fault and the two operations that the failure needs", async () => {
    const plan = rich();
    let runs = 0;
    const run = async (candidate: Plan): Promise<Outcome> => {
      runs++;
      const appends = kindsOf(candidate).filter((words) => words.startsWith("append")).length;
      const hasCrash = candidate.faults.some(({ kind }) => kind === "crashLeader");
      return hasCrash && appends >= 2 ? broken(candidate) : good;
    };
    const shrunk = await shrinkPlan(plan, { run });
    expect(shrunk?.plan.faults.map(({ kind }) => kind)).toEqual(["crashLeader"]);
    expect(kindsOf(shrunk?.plan as Plan)).toHaveLength(2);
    expect(shrunk?.runs).toBe(runs);
    expect(shrunk?.isDone).toBe(true);
    expect(describeStop(shrunk as Shrunk, plan, "p.json")).toBe("");
    expect(shrunk?.plan.clients).toHaveLength(plan.clients.length);
  });

  test("does not confuse a different failure with the original one", async () => {
    const plan = rich();
    const run = async (candidate: Plan): Promise<Outcome> =>
      broken(candidate, candidate.faults.length === plan.faults.length ? "a rule" : "another rule");
    const shrunk = await shrinkPlan({ ...plan, chaosMs: 1e6 }, { run });
    expect(shrunk?.plan.faults).toHaveLength(plan.faults.length);
    expect(shrunk?.outcome.violation?.rule).toBe("a rule");
  });

  test("stays within its budget, and reports if there is nothing to shrink", async () => {
    const plan = rich();
    const shrunk = await shrinkPlan(plan, { maxRuns: 10, run: async (candidate) => broken(candidate) });
    expect(shrunk?.runs).toBeLessThanOrEqual(11);
    expect(await shrinkPlan(plan, { run: async () => good })).toBeNull();
  });

  test("reports that its budget ran out, and how to continue", async () => {
    const plan = rich();
    const run = async (candidate: Plan): Promise<Outcome> =>
      candidate.faults.some(({ kind }) => kind === "crashLeader") ? broken(candidate) : good;
    const shrunk = (await shrinkPlan(plan, { maxRuns: 12, run })) as Shrunk;
    expect([shrunk.isDone, shrunk.runs]).toEqual([false, 12]);
    expect(describeStop(shrunk, plan, "seed-9.json")).toBe(
      "stopped after 12 runs, before all was tried; to go on from here: npx kvraft sweep --shrink seed-9.json\n",
    );
    const more = (await shrinkPlan(shrunk.plan, { run })) as Shrunk;
    expect(more.isDone).toBe(true);
    expect(more.plan.faults.length).toBeLessThan(shrunk.plan.faults.length);
    // Nothing can be left out: it would be told in vain to try the same again.
    const firm = async (candidate: Plan): Promise<Outcome> => (candidate === plan ? broken(candidate) : good);
    const same = (await shrinkPlan(plan, { maxRuns: 3000, run: firm })) as Shrunk;
    expect([same.plan === plan, same.isDone]).toEqual([true, true]);
    const stopped = (await shrinkPlan(plan, { maxRuns: 5, run: firm })) as Shrunk;
    expect(describeStop(stopped, plan, "seed-9.json")).toBe(
      "stopped after 5 runs, in which nothing smaller violated the same invariant\n",
    );
    expect(describeStop({ ...shrunk, runs: 3000 }, plan, "p.json")).toContain("stopped after 3,000 runs, ");
  });

  test("the test it writes holds the plan", () => {
    const plan = generatePlan(5);
    const text = testOfPlan(plan, "seed 5", broken(plan));
    expect(text).toContain('// It broke "a rule": so it was');
    const json = /const plan = (\{.*?^\});/ms.exec(text)?.[1] as string;
    expect(JSON.parse(json)).toEqual(JSON.parse(JSON.stringify(plan)));
  });
});

describe("a sweep's input", () => {
  test("a list of seeds needs a reason for each", () => {
    expect(parseSeedList("# those that failed\n\n17 a stale read\n4 lost  # twice\n")).toEqual([17, 4]);
    expect(() => parseSeedList("17 good\nx17 bad")).toThrow('line 2 must begin with an integer seed, not "x17"');
    expect(() => parseSeedList("17")).toThrow("line 1: describe the bug that seed 17 found");
    const both = "17 a stale read\npaxos 5 a lost vote\nraft 6 another";
    expect([parseSeedList(both), parseSeedList(both, "paxos")]).toEqual([[17, 6], [5]]);
    expect(() => parseSeedList("paxos x bad", "raft")).toThrow("line 1 must begin with an integer seed");
    expect(() => parseSeedList("paxos 5")).toThrow("describe the bug that seed 5 found");
  });

  test("a plan is a seed or a file that holds one", () => {
    expect(readPlan("12")).toEqual(generatePlan(12));
    expect(readPlan("12", { engine: "paxos" })).toEqual(generatePlan(12, "paxos"));
    const file = join(folder, "plan.json");
    writeFileSync(file, JSON.stringify(generatePlan(12)));
    expect(readPlan(file)).toEqual(generatePlan(12));
    expect(() => readPlan("99999999999999999999")).toThrow("too large");
    expect(() => readPlan(join(folder, "none"))).toThrow("neither a seed nor a file");
    for (const [text, problem] of [
      ["null", "it is not an object"],
      ["{}", "seed is missing"],
      [JSON.stringify({ ...generatePlan(1), faults: {} }), "faults must be a list of faults"],
      [JSON.stringify({ ...generatePlan(1), raft: null }), "raft must be an object"],
      [JSON.stringify({ ...generatePlan(1), engine: "zab" }), 'engine must be one of "raft", "paxos", not "zab"'],
    ] as const) {
      writeFileSync(file, text);
      expect(() => readPlan(file)).toThrow(problem);
    }
  });
});

describe("kvraft sweep", () => {
  test.each([
    [["--seeds", "none"], "integer from 1"],
    [["--today", "--from", "3"], "--today cannot be used with --from"],
    [["--engine", "zab"], '--engine must be one of "raft", "paxos", not "zab"'],
    [["--replay", "no-such-plan"], "neither a seed nor a file"],
    [["--also", "no-such-list"], "--also no-such-list cannot be read"],
  ])("%j is refused with the reason", async (words, reason) => {
    const { code, err } = await kvraft(["sweep", ...words]);
    expect(code).toBe(2);
    expect(err).toContain(reason);
  });

  test("checks seeds, shows coverage, and writes a summary", { tags: "slow" }, async () => {
    const { code, out } = await kvraft(["sweep", "--seeds", "3", "--workers", "1", "--dir", folder, "--coverage"]);
    expect(code).toBe(0);
    expect(out).toContain("all invariants held");
    const summary = JSON.parse(readFileSync(join(folder, "summary.json"), "utf8")) as Record<string, unknown>;
    expect(summary).toMatchObject({ seeds: 3, firstSeed: 1, failures: [] });
  });

  test("takes another engine, and names it in the replay command", { tags: "slow" }, async () => {
    const words = ["sweep", "--engine", "paxos", "--seeds", "2", "--workers", "1", "--dir", folder, "--coverage"];
    const { code, out } = await kvraft(words);
    expect(code).toBe(0);
    expect(out).toContain("a server took over for the whole log");
    expect(JSON.parse(readFileSync(join(folder, "summary.json"), "utf8"))).toMatchObject({
      engine: "paxos",
      failures: [],
    });
    const replay = await kvraft(["sweep", "--engine", "paxos", "--replay", "3"]);
    expect(replay.code).toBe(0);
    expect(replay.out).toContain("becomes LEADER");
  });

  test("prints the event log of a seed, the same each time", { tags: "slow" }, async () => {
    const first = await kvraft(["sweep", "--replay", "3"]);
    expect(first.code).toBe(0);
    expect(first.out).toContain("becomes LEADER");
    expect(first.out).toMatch(/seed 3: all invariants held; .* hash [0-9a-f]+/);
    expect((await kvraft(["sweep", "--replay", "3"])).out).toBe(first.out);
    const { hash } = JSON.parse((await kvraft(["sweep", "--replay", "3", "--json"])).out) as Outcome;
    expect(first.out).toContain(hash);
  });
});

test("whole nodes run their own lines of a seed list, or else those of bare servers", () => {
  const list = "1 a\nnodes 2 b\nnodes paxos 3 c\nnodes raft 4 d";
  expect(parseSeedList(list, "raft", "nodes")).toEqual([2, 4]);
  expect(parseSeedList(list, "paxos", "nodes")).toEqual([3]);
  expect(parseSeedList(list)).toEqual([1]);
  expect(parseSeedList("1 a\nshards 2 b", "raft", "nodes")).toEqual([1]);
});

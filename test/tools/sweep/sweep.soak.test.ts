import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, describe, expect, test } from "vitest";

import { coverageLines } from "../../../tools/cli/sweep/format.js";
import { generatePlan, PAXOS_MARKS, type Outcome } from "../../../tools/sweep/index.js";
import { DETERMINISM, checkPlanRun, Tally } from "../../../tools/sweep/runner/index.js";
import { runSeeds } from "../../../tools/sweep/runner/pool.js";
import { kvraft } from "../../harness/process/command-line.js";

const folder = mkdtempSync(join(tmpdir(), "kvraft-sweep-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe("a sweep", () => {
  test("runs every seed once and sums up the coverage", async () => {
    const tally = new Tally();
    await runSeeds([3, 1, 2].values(), {
      engine: "raft",
      workers: 1,
      checkDeterminism: true,
      stuckMs: 60_000,
      signal: new AbortController().signal,
      onOutcome: (outcome) => tally.add(outcome),
    });
    expect(tally.seeds).toBe(3);
    expect(tally.failures).toEqual([]);
    expect(tally.reached("electionWon").seeds).toBe(3);
    expect(tally.neverReached).not.toContain("electionWon");
    expect(coverageLines(tally).join("\n")).toMatch(/electionWon +3 +\d+ {2}a leader was elected/);
  });

  test("of Paxos has its own coverage marks, and deterministic runs", async () => {
    const tally = new Tally(PAXOS_MARKS);
    await runSeeds([3, 1, 2].values(), {
      engine: "paxos",
      workers: 1,
      checkDeterminism: true,
      stuckMs: 60_000,
      signal: new AbortController().signal,
      onOutcome: (outcome) => tally.add(outcome),
    });
    expect(tally.failures).toEqual([]);
    expect(tally.reached("phase1Won").seeds).toBe(3);
    expect(coverageLines(tally).join("\n")).toMatch(/phase1Won +3 +\d+ {2}a server took over for the whole log/);
    expect(tally.neverReached).not.toContain("electionWon");
  });

  test("starts no more seeds after it is stopped", async () => {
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

  test("a nondeterministic run is a violation", async () => {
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

describe("kvraft sweep", () => {
  test("checks seeds, shows coverage, and writes a summary", async () => {
    const { code, out } = await kvraft(["sweep", "--seeds", "3", "--workers", "1", "--dir", folder, "--coverage"]);
    expect(code).toBe(0);
    expect(out).toContain("all invariants held");
    const summary = JSON.parse(readFileSync(join(folder, "summary.json"), "utf8")) as Record<string, unknown>;
    expect(summary).toMatchObject({ seeds: 3, firstSeed: 1, failures: [] });
  });

  test("takes another engine, and names it in the replay command", async () => {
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

  test("prints the event log of a seed, the same each time", async () => {
    const first = await kvraft(["sweep", "--replay", "3"]);
    expect(first.code).toBe(0);
    expect(first.out).toContain("becomes LEADER");
    expect(first.out).toMatch(/seed 3: all invariants held; .* hash [0-9a-f]+/);
    expect((await kvraft(["sweep", "--replay", "3"])).out).toBe(first.out);
    const { hash } = JSON.parse((await kvraft(["sweep", "--replay", "3", "--json"])).out) as Outcome;
    expect(first.out).toContain(hash);
  });
});

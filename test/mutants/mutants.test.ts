import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { changedSources, transpile } from "./apply.js";
import { ALL_CHECKS, compileTree, examine, type Tools } from "./examine.js";
import type { Mutant } from "./mutant.js";
import { isSurvivor, lineOf, problemOf, toJson } from "./report.js";
import { baselineOf, mutants, noBug } from "./table.js";
import { findBroken } from "./type-check.js";

const root = fileURLToPath(new URL("../../", import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), "utf8");

describe("the list of mutants", () => {
  test.each(mutants.map((mutant) => [mutant.name, mutant] as const))("%s fits today's sources", (_, mutant) => {
    for (const [file, text] of changedSources(mutant, read)) expect(transpile(file, text)).not.toBe("");
  });

  test("has a name and a check for each", () => {
    expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length);
    for (const { name, scripts, sweep, blackBox, power, registers } of mutants) {
      expect(name).toMatch(/^[a-z0-9]+(-[a-z0-9]+)*$/);
      expect(
        [scripts, sweep, blackBox, power, registers].some((check) => check !== undefined),
        name,
      ).toBe(true);
    }
  });

  test("names test files that exist", () => {
    for (const file of mutants.flatMap(({ scripts }) => scripts ?? []))
      expect(existsSync(join(root, file)), file).toBe(true);
  });

  test("marks about a quarter of those that seeds catch as quick, because --quick runs only seeds", () => {
    const found = mutants.filter(({ power, sweep, registers }) => power ?? sweep ?? registers);
    const quick = found.filter((mutant) => mutant.quick).length / found.length;
    expect(quick).toBeGreaterThan(0.2);
    expect(quick).toBeLessThan(0.4);
  });
});

describe("changing sources", () => {
  const source = "let a = 1;\nlet b = 1;\n";
  const mutant = (find: string, replace: string): Mutant => ({
    ...noBug,
    name: "m",
    edits: [["x.ts", find, replace]],
  });
  const change = (find: string, replace: string): string | undefined =>
    changedSources(mutant(find, replace), () => source).get("x.ts");

  test("replaces exactly one occurrence, and inserts the replacement literally", () => {
    expect(change("a = 1", "a = '$&'")).toBe("let a = '$&';\nlet b = 1;\n");
    expect(() => change("c = 1", "")).toThrow('mutant m: x.ts no longer holds "c = 1"');
    expect(() => change(" = 1", "")).toThrow("more than once");
  });

  test("edits of one file build on each other", () => {
    const two: Mutant = {
      ...mutant("a = 1", "a = 2"),
      edits: [
        ["x.ts", "a = 1", "a = 2"],
        ["x.ts", "a = 2", "a = 3"],
      ],
    };
    expect(changedSources(two, () => source).get("x.ts")).toContain("a = 3");
  });

  test("invalid TypeScript is refused", () => {
    expect(() => transpile("x.ts", "let a = ;")).toThrow("x.ts");
  });
});

describe("a search from end to end", () => {
  const scratch = mkdtempSync(join(tmpdir(), "kvraft-mutants-test-"));
  let tools: Tools;
  beforeAll(() => {
    tools = { root, compiled: compileTree(root, scratch), scratch, seeds: undefined, firstSeed: 1, checks: ALL_CHECKS };
  }, 240_000);
  afterAll(() => rmSync(scratch, { recursive: true, force: true }));

  const named = (name: string): Mutant => mutants.find((mutant) => mutant.name === name) as Mutant;

  test("every kind of check catches its bug, and says how", async () => {
    const voting = await examine(
      { ...named("votes-of-a-minority"), scripts: ["test/raft/election.test.ts"], sweep: 100, blackBox: 300 },
      tools,
    );
    expect(voting.findings.map(({ check, caught }) => [check, caught])).toEqual([
      ["script", true],
      ["sweep", true],
      ["blackBox", true],
    ]);
    expect(voting.findings[0]?.by).toContain("election");
    expect(voting.findings[1]).toMatchObject({ by: "a leader has durable votes of a majority" });
    const disk = await examine(named("renamed-before-synced"), tools);
    expect(disk.findings[0]).toMatchObject({ check: "power", caught: true, by: "CORRUPT_LOG" });
    expect([voting, disk].map(isSurvivor)).toEqual([false, false]);
    expect(lineOf(disk)).toMatch(/ \d+: CORRUPT_LOG /);
  }, 240_000);

  test("a mutant that a check misses has survived", async () => {
    const report = await examine({ ...noBug, name: "harmless", power: { runs: 5 }, sweep: 2 }, tools);
    expect(report.findings.map(({ caught, runs }) => [caught, runs])).toEqual([
      [false, 5],
      [false, 2],
    ]);
    expect(isSurvivor(report)).toBe(true);
    expect(problemOf(report)).toContain("passed sweep, 2 runs");
    expect(JSON.parse(toJson([report]))).toMatchObject([{ name: "harmless", survived: true }]);
  }, 240_000);

  const planting = (name: string, replace: string): Mutant => ({
    ...noBug,
    name,
    edits: [["runtime/queue.ts", "return this.#length;", replace]],
  });

  test("a mutant that names something unknown is found before it runs", () => {
    const list = [planting("good", "return this.#length + 1;"), planting("drifted", "return this.#count;")];
    expect([...findBroken(list, root, scratch)]).toEqual([[list[1], expect.stringContaining("#count")]]);
  }, 240_000);

  test("a mutant that only crashes on a missing name has survived", async () => {
    const report = await examine({ ...planting("crashing", "return missing;"), sweep: 1 }, tools);
    expect(report.findings).toMatchObject([{ caught: false, detail: expect.stringContaining("missing") }]);
    expect(isSurvivor(report)).toBe(true);
  }, 240_000);

  test("code without a bug passes, and a false alarm there counts as a failure", async () => {
    const baseline = baselineOf([{ ...noBug, power: { runs: 5 }, sweep: 50 }], 3);
    expect(baseline).toMatchObject({ power: { runs: 5 }, sweep: 3 });
    const report = await examine(baseline, tools);
    expect(isSurvivor(report)).toBe(false);
    const [finding] = report.findings;
    const alarm = { ...report, findings: [{ ...finding!, caught: true, by: "Log Matching", detail: "it differs" }] };
    expect(isSurvivor(alarm)).toBe(true);
    expect(problemOf(alarm)).toContain("in code without a bug");
  }, 240_000);
});

// @module-tag slow

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { BuiltTree } from "./built-tree.js";
import { compileTree, examine, type Tools } from "./examine.js";
import type { Mutant } from "./mutant.js";
import { isSurvivor, lineOf, problemOf, toJson } from "./report.js";
import { mutants } from "./table.js";
import { findBroken } from "./type-check.js";

const root = fileURLToPath(new URL("../../", import.meta.url));
const noBug: Mutant = { name: "none", bug: "the code as it ships", edits: [] };

describe("a search from end to end", () => {
  const scratch = mkdtempSync(join(tmpdir(), "kvraft-mutants-test-"));
  let tools: Tools;
  beforeAll(() => {
    const builtTree = new BuiltTree(root, join(scratch, "built"));
    tools = { root, compiled: compileTree(root, scratch), scratch, builtTree, seeds: undefined, firstSeed: 1 };
  });
  afterAll(() => rmSync(scratch, { recursive: true, force: true }));

  const named = (name: string): Mutant => mutants.find((mutant) => mutant.name === name) as Mutant;

  test("every kind of check catches its bug, and says how", async () => {
    const voting = await examine(
      { ...named("votes-of-a-minority"), scripts: ["test/raft/election.test.ts"], sweep: 100, blackBox: 300 },
      tools,
    );
    expect(voting.findings.map(({ check, caught }) => [check, caught])).toEqual([
      ["lab", true],
      ["course", true],
      ["script", true],
      ["sweep", true],
      ["blackBox", true],
    ]);
    expect(voting.findings[0]?.detail).toContain("Rule broken (Figure 2, rules for candidates");
    expect(voting.findings[2]?.by).toContain("election");
    expect(voting.findings[3]).toMatchObject({ by: "a leader has durable votes of a majority" });
    const disk = await examine(named("renamed-before-synced"), tools);
    expect(disk.findings[0]).toMatchObject({ check: "power", caught: true, by: "CORRUPT_LOG" });
    expect([voting, disk].map(isSurvivor)).toEqual([false, false]);
    expect(lineOf(disk)).toMatch(/ \d+: CORRUPT_LOG /);
  });

  test("a mutant that a check misses has survived", async () => {
    const report = await examine({ ...noBug, name: "harmless", power: { runs: 5 }, sweep: 2 }, tools);
    expect(report.findings.map(({ caught, runs }) => [caught, runs])).toEqual([
      [false, 5],
      [false, 2],
    ]);
    expect(isSurvivor(report)).toBe(true);
    expect(problemOf(report)).toContain("passed sweep, 2 runs");
    expect(JSON.parse(toJson([report]))).toMatchObject([{ name: "harmless", survived: true }]);
  });

  const planting = (name: string, replace: string): Mutant => ({
    ...noBug,
    name,
    edits: [["runtime/collections/queue.ts", "return this.#length;", replace]],
  });

  test("a mutant that names something unknown is found before it runs", () => {
    const list = [planting("good", "return this.#length + 1;"), planting("drifted", "return this.#count;")];
    expect([...findBroken(list, root, scratch)]).toEqual([[list[1], expect.stringContaining("#count")]]);
  });

  test("a mutant that only crashes on a missing name has survived", async () => {
    const report = await examine({ ...planting("crashing", "return missing;"), sweep: 1 }, tools);
    expect(report.findings).toMatchObject([{ caught: false, detail: expect.stringContaining("missing") }]);
    expect(isSurvivor(report)).toBe(true);
  });

  test("a mutant without a check, or whose test files hold no test, has survived", async () => {
    const mutant = planting("unchecked", "return this.#length + 1;");
    expect(problemOf(await examine(mutant, tools))).toContain("no check ran");
    const report = await examine({ ...mutant, scripts: ["test/none.test.ts"] }, tools);
    expect(problemOf(report)).toContain("script ran nothing");
  });

  test("a check that also fails without the bug has caught nothing", async () => {
    const folder = join(scratch, "project");
    mkdirSync(join(folder, "test"), { recursive: true });
    const source =
      'import { test } from "vitest";\ntest("always fails (1 > 0)", () => { throw new Error("broken"); });';
    writeFileSync(join(folder, "test/broken.test.ts"), source);
    const report = await examine({ ...noBug, scripts: ["test/broken.test.ts"] }, { ...tools, root: folder });
    expect(problemOf(report)).toContain('script finds "always fails (1 > 0)" in the code without the bug: broken');
  });
});

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { describe, expect, test } from "vitest";

import { changedSources, transpile } from "./apply.js";
import { COURSE_CHECKS } from "./course-checks.js";
import { planFile } from "./examine.js";
import { LAB_CHECKS } from "./lab-checks.js";
import { labTestOf } from "./lab.js";
import type { Mutant } from "./mutant.js";
import { isSurvivor, problemOf } from "./report.js";
import { partOf, PARTS } from "./rotation.js";
import { mutants } from "./table.js";

const root = fileURLToPath(new URL("../../", import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), "utf8");

describe("the list of mutants", () => {
  test.each(mutants.map((mutant) => [mutant.name, mutant] as const))("%s fits today's sources", (_, mutant) => {
    for (const [file, text] of changedSources(mutant, read)) expect(transpile(file, text)).not.toBe("");
  });

  test("has a name and a check for each", () => {
    expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length);
    for (const { name, lab, scripts, sweep, blackBox, power, registers, plan } of mutants) {
      expect(name).toMatch(/^[a-z0-9]+(-[a-z0-9]+)*$/);
      expect(
        [lab, scripts, sweep, blackBox, power, registers, plan].some((check) => check !== undefined),
        name,
      ).toBe(true);
    }
  });

  test("has each mutant that a lab must catch, and the lab has its test", () => {
    for (const [name, check] of LAB_CHECKS) {
      expect(mutants.find((mutant) => mutant.name === name)?.lab, name).toBe(check);
      expect(labTestOf(check).title).toContain(`(${check.part})`);
    }
  });

  test("has each mutant that MIT's tests must catch, and --labs runs it", () => {
    for (const name of COURSE_CHECKS) expect(LAB_CHECKS.has(name), name).toBe(true);
  });

  test("names stored plans that exist", () => {
    for (const name of mutants.flatMap(({ plan }) => plan ?? [])) {
      expect(existsSync(planFile(root, name)), name).toBe(true);
    }
  });

  test("names test files that exist", () => {
    for (const file of mutants.flatMap(({ scripts }) => scripts ?? [])) {
      expect(existsSync(join(root, file)), file).toBe(true);
    }
  });
});

describe("the rotation", () => {
  const parts = Array.from({ length: PARTS }, (_, i) => partOf(mutants, i + 1));

  test("runs every mutant", () => {
    expect(new Set(parts.flat())).toEqual(new Set(mutants));
  });
});

describe("a mutant is not caught", () => {
  const mutant = { name: "m", bug: "a bug", edits: [] };
  const passed = { caught: false, by: "", detail: "", runs: 1, seed: 7 };
  const failed = { ...passed, caught: true, by: "Log Matching", detail: "it differs" };
  const finding = { ...failed, control: passed, check: "sweep", budget: 10, ms: 1 };
  const reportOf = (...findings) => ({ mutant, findings, ms: 1 });

  test("unless a check fails with the bug and passes without it", () => {
    expect(isSurvivor(reportOf(finding))).toBe(false);
  });

  test.each([
    ["no check ran", []],
    ["passed sweep, 10 runs", [finding, { ...finding, caught: false, runs: 10 }]],
    ['lab fails without naming "Figure 2": it differs', [{ ...finding, check: "lab", rule: "Figure 2" }]],
    ["script ran nothing", [{ ...finding, check: "script", caught: false, runs: 0 }]],
    ["sweep ran nothing on the code without the bug", [{ ...finding, control: { ...passed, runs: 0 } }]],
    ['sweep finds "Log Matching" in the code without the bug (seed 7): it differs', [{ ...finding, control: failed }]],
  ])("if %s", (flaw, findings) => {
    expect(isSurvivor(reportOf(...findings))).toBe(true);
    expect(problemOf(reportOf(...findings))).toBe(`m: a bug\n  ${flaw}`);
  });
});

describe("changing sources", () => {
  const source = "let a = 1;\nlet b = 1;\n";
  const mutant = (find: string, replace: string): Mutant => ({
    name: "m",
    bug: "",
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

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { describe, expect, test } from "vitest";

import { changedSources, transpile } from "./apply.js";
import type { Mutant } from "./mutant.js";
import { mutants, noBug } from "./table.js";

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

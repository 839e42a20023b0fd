// @module-tag slow

import { execFileSync } from "node:child_process";

import { describe, expect, test } from "vitest";

import { ROOT } from "../documents.js";
import { FIXED_SEED, seedsOf } from "./depth.js";
import { pick } from "./pick.js";

describe("the pick", () => {
  const RELEASES = ["a", "b", "c", "d", "e", "f"];
  const pickOf = (seed, name, variants: string[]) => pick(seed, variants, (variant) => `${name} ${variant}`);

  test("takes one variant of a small matrix, and two of a large one", () => {
    const counts = [0, 1, 2, 4, 5, 6].map((size) => pickOf(1, "test", RELEASES.slice(0, size)).length);
    expect(counts).toEqual([0, 1, 1, 1, 2, 2]);
  });

  test("reaches each variant with other seeds, and with other tests", () => {
    const numbers = seedsOf(30, FIXED_SEED);
    expect(new Set(numbers.flatMap((seed) => pickOf(seed, "test", RELEASES)))).toEqual(new Set(RELEASES));
    expect(new Set(numbers.flatMap((name) => pickOf(1, name, RELEASES)))).toEqual(new Set(RELEASES));
  });

  test("changes only in favour of a new variant", () => {
    for (const seed of seedsOf(30)) {
      const later = pickOf(seed, "test", [...RELEASES, "new"]);
      expect([...pickOf(seed, "test", RELEASES), "new"]).toEqual(expect.arrayContaining(later));
    }
  });
});

describe("a run", () => {
  /** Returns the variants in which each test of the example has run. */
  function run(depth: string, ...args: string[]): Record<string, string[]> {
    const vitest = ["node_modules/vitest/vitest.mjs", "run", "--config", "test/fixtures/variants/vitest.config.ts"];
    const env = { ...process.env, TEST_DEPTH: depth, TEST_SEED: String(FIXED_SEED) };
    const output = execFileSync(process.execPath, [...vitest, ...args], { cwd: ROOT, env, encoding: "utf8" });
    if (args.length === 0) expect(output).not.toContain("skipped");
    return JSON.parse(/^ran: (.*)/m.exec(output)[1]);
  }

  test("that is shallow has every test, in its own pick of the variants and in those that it pins", () => {
    const { plain, namesake, pinning, nested, "only on paxos": onlyOnPaxos, images, ...inBlock } = run("shallow");
    expect([plain, namesake, nested, images].map(({ length }) => length)).toEqual([1, 1, 1, 2]);
    expect(pinning).toEqual(expect.arrayContaining(["b", "c", "d"]));
    expect(pinning.length).toBeLessThan(6);
    expect(onlyOnPaxos).toEqual(["paxos"]);
    expect(Object.values(inBlock).map(({ length }) => length)).toEqual([1, 1, 1, 1, 1, 1]);
    expect(new Set(Object.values(inBlock).flat())).toEqual(new Set(["raft", "paxos"]));
  });

  test.each(["full", "deep"])("that is %s has all variants", (depth) => {
    const counts = Object.entries(run(depth)).map(([name, { length }]) => [name, length]);
    expect(Object.fromEntries(counts)).toMatchObject({ plain: 2, pinning: 6, nested: 4, images: 6, 1: 2, 6: 2 });
  });

  test("has a variant that the seed would not pick, if the command line names it", () => {
    const engine = ["raft", "paxos"].find(
      (name) => name !== pick(FIXED_SEED, ["raft", "paxos"], (each) => `plain ${each}`)[0],
    );
    expect(run("shallow", "-t", `plain ${engine}`)).toEqual({ plain: [engine] });
  });
});

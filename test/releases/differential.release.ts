// Differential testing: generated programs must behave on the current code as they do on the releases.

import { expect, test } from "vitest";

import { RELEASES } from "../../tools/launcher/index.js";
import { byDepth, FIXED_SEED, seedsOf } from "../harness/runner/depth.js";
import { Build, current, latest, RELEASE_0_7, RELEASE_0_8 } from "./build.js";
import { differencesOf, factsOf, type Observed } from "./differential/compare.js";
import { generateProgram, type Program } from "./differential/generate.js";
import { runProgram } from "./differential/run.js";
import { readManifest } from "./directories.js";

function buildOf(version: string): Build {
  if (version === "current") return current;
  const release = RELEASES.find((each) => each.version === version);
  if (release === undefined) throw new Error(`TEST_COMPARE names no release in "${version}"; write 0.7.0,0.8.0`);
  return Build.of(release);
}

async function observe(build: Build, program: Program): Promise<Observed> {
  return { version: readManifest(build.directory).version, facts: factsOf(program, await runProgram(build, program)) };
}

/** Returns a line for each difference. The first program that differs is listed in full. */
async function compare(seeds: readonly number[], candidate: Build, references: readonly Build[]): Promise<string[]> {
  const lines: string[] = [];
  for (const seed of seeds) {
    const program = generateProgram(seed);
    const expected: Observed[] = [];
    for (const build of references) expected.push(await observe(build, program));
    const differences = differencesOf(await observe(candidate, program), expected);
    if (differences.length > 0 && lines.length === 0) lines.push(...listingOf(program));
    lines.push(...differences.map((line) => `seed ${seed}: ${line}`));
  }
  return lines;
}

function listingOf({ calls, ...settings }: Program): string[] {
  return [JSON.stringify(settings), ...calls.map((call, index) => `${index} ${JSON.stringify(call)}`)];
}

test("generated programs have the same results, errors and order as on the releases", async () => {
  // Release 0.7.0 has none of the Clerk's shortcuts, so it decides if the two releases differ.
  const builds = process.env.TEST_COMPARE?.split(",").map(buildOf) ?? [Build.of(RELEASE_0_7), latest, current];
  if (builds.length < 2) throw new Error("TEST_COMPARE needs at least two releases; write 0.7.0,0.8.0");
  const lines = await compare(seedsOf(byDepth(200, 500)), builds.at(-1)!, builds.slice(0, -1));
  expect(lines.join("\n")).toBe("");
});

test("the comparison finds the known regressions of 0.8.0", async () => {
  const lines = await compare(seedsOf(80, FIXED_SEED), Build.of(RELEASE_0_8), [Build.of(RELEASE_0_7)]);
  const regressions = [
    /order of \d+ clerk.*: as called in 0.7.0, but reversed/,
    /fields that the wrapper missed: none in 0.7.0/,
    /outcome of .*: resolved in 0.7.0, but TIMEOUT/,
    /outcome of .*: resolved in 0.7.0, but CLOSED/,
  ];
  expect(regressions.filter((pattern) => !lines.some((line) => pattern.test(line)))).toEqual([]);
});

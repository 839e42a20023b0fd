// Differential testing: generated programs must behave on the current code as they do on the releases.

import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { getOrMake } from "../../runtime/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { FIXED_SEED, SEED, seedsOf } from "../harness/runner/depth.js";
import { Build, current, latest, RELEASE_0_7, RELEASE_0_8, RELEASE_0_9, RELEASE_0_10 } from "./build.js";
import { differencesOf, isOlder, observe, type Observed } from "./differential/compare.js";
import type { Topic } from "./differential/facts.js";
import { METHODS, namesOf } from "./differential/methods/index.js";
import { LATE_WATCH, MUTANTS } from "./differential/mutants.js";
import { listingOf } from "./differential/program.js";
import {
  BURSTS,
  BUSY_KEYS,
  EDGES,
  IMPATIENT_TOURS,
  POPULAR_KEYS,
  SUITES,
  TOURS,
  type Suite,
} from "./differential/suites.js";
import { adaptersOf, methodNamesOf, nameOf } from "./differential/targets.js";
import { readManifest } from "./directories.js";

function buildOf(version: string): Build {
  if (version === "current") return current;
  const release = RELEASES.find((each) => each.version === version);
  if (release === undefined) throw new Error(`TEST_COMPARE names no release in "${version}"; write 0.8.0,0.9.0`);
  return Build.of(release);
}

const CHOSEN = process.env.TEST_COMPARE?.split(",").map(buildOf);
if (CHOSEN !== undefined && CHOSEN.length !== 2) throw new Error("TEST_COMPARE needs two releases; write 0.8.0,0.9.0");
const [REFERENCE, CANDIDATE] = CHOSEN ?? [latest, current];

/** Several tests need the same runs. */
const observations = new Map<string, Promise<Observed>>();

function observed(build: Build, suite: Suite, seed: number): Promise<Observed> {
  return getOrMake(observations, `${build.directory} ${suite.name} ${seed}`, () =>
    observe(build, suite.programOf(seed)),
  );
}

interface Comparison {
  readonly reference: Build;
  readonly candidate: Build;
  readonly seeds: readonly number[];
  /** Default: all. */
  readonly topics?: readonly Topic[];
}

/** Returns a line for each difference. The first program that differs is listed in full. */
async function compare(suite: Suite, { reference, candidate, seeds, topics }: Comparison): Promise<string[]> {
  const lines: string[] = [];
  for (const seed of seeds) {
    const { version, facts } = await observed(reference, suite, seed);
    const expected = { version, facts: facts.filter(({ topic }) => topics?.includes(topic) ?? true) };
    const differences = differencesOf(await observed(candidate, suite, seed), expected);
    if (differences.length > 0 && lines.length === 0) lines.push(...listingOf(suite.programOf(seed)));
    lines.push(...differences.map((line) => `seed ${seed}: ${line}`));
  }
  return lines;
}

const unmatched = (patterns: readonly RegExp[], lines: readonly string[]): RegExp[] =>
  patterns.filter((pattern) => !lines.some((line) => pattern.test(line)));

// The programs provoke warnings on purpose.
beforeAll(() => {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  return () => spy.mockRestore();
});
afterAll(() => observations.clear());

describe("generated programs behave as on the releases", () => {
  const { version } = readManifest(REFERENCE.directory);

  test.for(SUITES.filter(({ since = version }) => !isOlder(version, since)))("$name", async (suite) => {
    const lines = await compare(suite, { reference: REFERENCE, candidate: CANDIDATE, seeds: seedsOf(suite.count) });
    expect(lines.join("\n")).toBe("");
  });

  test("bursts have the results, error codes and order of 0.7.0, which has none of the Clerk's shortcuts", async () => {
    const builds = { reference: Build.of(RELEASE_0_7), candidate: CANDIDATE };
    const topics = ["outcome", "result", "order", "wrapper", "close"] as const;
    expect((await compare(BURSTS, { ...builds, seeds: seedsOf(BURSTS.count), topics })).join("\n")).toBe("");
  });

  test("transactions on busy keys have the outcomes of 0.9.0, which sheds none", async () => {
    const builds = { reference: Build.of(RELEASE_0_9), candidate: CANDIDATE };
    expect((await compare(BUSY_KEYS, { ...builds, seeds: seedsOf(BUSY_KEYS.count) })).join("\n")).toBe("");
  });
});

describe("the generated programs", () => {
  test("have a call for the Clerk's disposal and for every method of each adapter", () => {
    const adapters = adaptersOf(current, new Promise(() => {}));
    const methods = [
      // test/kvraft/samples.test.ts checks the Clerk's other methods.
      ...Object.getOwnPropertySymbols(CALLS).map((key) => `clerk.${nameOf(key)}`),
      ...Object.entries(adapters).flatMap(([name, adapter]) => methodNamesOf(adapter).map((each) => `${name}.${each}`)),
    ];
    const generated = Object.keys(METHODS).map((name) => name.split(" ")[0]);
    expect(methods.filter((method) => !generated.includes(method))).toEqual([]);
  });

  test("have a call for every function of the package that works with a Clerk", () => {
    const generated = Object.keys(METHODS).map((name) => name.split(/[. ]/)[1]);
    // The others build servers, clients and simulations.
    const isForClerks = (name: string) => !/^([A-Z]|make|start|simulate$|realRuntime$|checkLinearizable$)/.test(name);
    const functions = Object.keys(current.load("kvraft")).filter(isForClerks);
    expect(functions).toContain("incrementOnCommit");
    expect(functions.filter((name) => !generated.includes(name))).toEqual([]);
  });

  test("get a result from every call that is not meant to fail", async () => {
    const left = new Set(namesOf("read", "write", "pair", "range", "compound", "solo", "job", "edge"));
    for (const suite of [TOURS, EDGES]) {
      for (const seed of seedsOf(Math.min(suite.count, 10), FIXED_SEED)) {
        const { facts } = await observed(current, suite, seed);
        for (const { topic, calls } of facts) if (topic === "result") left.delete(calls[0].method);
      }
    }
    expect([...left]).toEqual([
      "clerk.putJSON of a Map",
      "clerk.transaction that throws",
      "clerk.watch until an abort",
      "clerk.withLock that throws",
    ]);
  });

  test("outlast a short default timeout, which ends only a transaction", async () => {
    const { facts } = await observed(current, IMPATIENT_TOURS, FIXED_SEED);
    const timedOut = facts.filter(({ value, calls: [call] }) => value === "TIMEOUT" && call.timeoutMs === undefined);
    expect(new Set(timedOut.map(({ calls: [call] }) => call.method))).toEqual(
      new Set(["clerk.transaction that lingers"]),
    );
  });

  // If a release fails this check too, the comparison with it would not show the failure.
  test("pass the checks of simulateStore", async () => {
    for (const suite of SUITES.filter(({ name }) => name.endsWith("simulateStore"))) {
      for (const seed of seedsOf(suite.count)) {
        const { facts } = await observed(current, suite, seed);
        expect(facts.find(({ topic }) => topic === "verdict")?.value, suite.name).toBe("passed");
      }
    }
  });

  test.for([TOURS, BURSTS, POPULAR_KEYS, BUSY_KEYS, EDGES])(
    "have facts that other latencies do not change: $name",
    async (suite) => {
      for (const seed of seedsOf(Math.ceil(suite.count / 10))) {
        const again = await observe(current, suite.programOf(seed), SEED + suite.count + seed);
        expect(differencesOf(again, await observed(current, suite, seed)), `seed ${seed}`).toEqual([]);
      }
    },
  );
});

describe("the comparison finds", () => {
  const [build7, build8, build9, build10] = [RELEASE_0_7, RELEASE_0_8, RELEASE_0_9, RELEASE_0_10].map(Build.of);

  test("the known regressions of 0.8.0", async () => {
    const lines = await compare(BURSTS, { reference: build7, candidate: build8, seeds: seedsOf(80, FIXED_SEED) });
    const regressions = [
      /order of \d+ clerk.*: as called in 0.7.0, but reversed/,
      /fields that the wrapper missed: none in 0.7.0/,
      /outcome of .*: resolved in 0.7.0, but TIMEOUT/,
      /outcome of .*: resolved in 0.7.0, but CLOSED/,
    ];
    expect(unmatched(regressions, lines)).toEqual([]);
  });

  test("the known regressions of 0.9.0", async () => {
    const builds = { reference: build8, candidate: build9 };
    const lines = [
      ...(await compare(TOURS, { ...builds, seeds: seedsOf(6, FIXED_SEED) })),
      ...(await compare(POPULAR_KEYS, { ...builds, seeds: seedsOf(10, FIXED_SEED) })),
    ];
    const regressions = [
      /traced results of \d+ clerk.countKeys.*"entries":\[\].* in 0.8.0, but \[\d+\]/,
      /traced results of \d+ keyv.get.*: \[\{"key":.* in 0.8.0, but \[\{"value":/,
      /order of \d+ clerk.compare.* clerk.put.*: as called in 0.8.0, but reversed/,
    ];
    expect(unmatched(regressions, lines)).toEqual([]);
  });

  test("the known regression of 0.10.0", async () => {
    const lines = await compare(BUSY_KEYS, { reference: build9, candidate: build10, seeds: [FIXED_SEED] });
    const shedding = /outcome of \d+ clerk.transaction that counts.*: resolved in 0.9.0, but TIMEOUT/;
    expect(unmatched([shedding], lines)).toEqual([]);
  });

  test.for(Object.keys(MUTANTS))("that %s", async (name) => {
    const { damage, suite } = MUTANTS[name];
    expect(await isFound(current.damaged(damage), suite)).toBe(true);
  });

  test("that a watch begins too late, and lists the program that waits for it", async () => {
    const { damage, suite } = LATE_WATCH;
    await expect(isFound(current.damaged(damage), suite)).rejects.toThrow(
      /did not finish at call \d+, \w+\.(watch|follow|observe).*:\n\{"seed":.*\n0 \{"method":/,
    );
  });
});

/** Whether a mutant differs from the latest release in a fact in which the current code does not. */
async function isFound(mutant: Build, suite: Suite): Promise<boolean> {
  for (const seed of seedsOf(suite.count, FIXED_SEED)) {
    const expected = await observed(latest, suite, seed);
    const known = differencesOf(await observed(current, suite, seed), expected);
    const found = differencesOf(await observe(mutant, suite.programOf(seed)), expected);
    if (found.some((line) => !known.includes(line))) return true;
  }
  return false;
}

// Differential testing: generated programs must behave on the current code as they do on the latest release.

import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { getOrMake } from "../../runtime/index.js";
import { FIXED_SEED, SEED, seedsOf } from "../harness/runner/depth.js";
import { pinned, testVariants } from "../harness/runner/variants.js";
import { current, latest, type Build } from "./build.js";
import { differencesOf, observe, type Observed } from "./differential/compare.js";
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

/** Several tests need the same runs. */
const observations = new Map<string, Promise<Observed>>();

function observed(build: Build, suite: Suite, seed: number): Promise<Observed> {
  return getOrMake(observations, `${build.directory} ${suite.name} ${seed}`, () =>
    observe(build, suite.programOf(seed)),
  );
}

/** Returns a line for each difference. The first program that differs is listed in full. */
async function compare(suite: Suite): Promise<string[]> {
  const lines: string[] = [];
  for (const seed of seedsOf(suite.count)) {
    const differences = differencesOf(await observed(current, suite, seed), await observed(latest, suite, seed));
    if (differences.length > 0 && lines.length === 0) lines.push(...listingOf(suite.programOf(seed)));
    lines.push(...differences.map((line) => `seed ${seed}: ${line}`));
  }
  return lines;
}

// The programs provoke warnings on purpose.
beforeAll(() => {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  return () => spy.mockRestore();
});
afterAll(() => observations.clear());

describe("generated programs behave as on the latest release", () => {
  const needed = new Set([...Object.values(MUTANTS), LATE_WATCH].map(({ suite }) => suite));
  for (const generator of new Set(SUITES.map((suite) => suite.generator))) {
    const hosts = SUITES.filter((suite) => suite.generator === generator);
    const pins = hosts.filter((suite) => needed.has(suite)).map(({ name }) => name);
    testVariants(hosts)("$name", pinned(...pins), async (suite) => {
      expect((await compare(suite)).join("\n")).toBe("");
    });
  }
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

  // If the release fails this check too, the comparison with it would not show the failure.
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

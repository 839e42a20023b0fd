// Every test runs at both depths. The depth only sets its number of seeds, rounds, keys or seconds.

import { wholeNumber } from "./settings.js";

const { TEST_DEPTH = "shallow", TEST_SEED = "1" } = process.env;
if (TEST_DEPTH !== "shallow" && TEST_DEPTH !== "deep") {
  throw new Error(`TEST_DEPTH must be "shallow" or "deep", not "${TEST_DEPTH}"`);
}

/** The seed of a randomized test, or the first of its seeds. */
export const SEED = wholeNumber("TEST_SEED", TEST_SEED, 0);

/** Returns the size for the depth that TEST_DEPTH chooses. */
export function byDepth<T>(shallow: T, deep: T): T {
  return TEST_DEPTH === "deep" ? deep : shallow;
}

/** Returns the number of cases to run, given their number in a deep run. A shallow run has a twentieth. */
export function cases(deep: number): number {
  return byDepth(Math.ceil(deep / 20), deep);
}

/** Returns `count` seeds, from SEED upwards. */
export function seedsOf(count: number): number[] {
  return Array.from({ length: count }, (_, i) => SEED + i);
}

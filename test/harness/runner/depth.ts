// Every test runs at every depth:
//
// - "shallow" runs one or two variants of each test (variants.ts).
// - "full" runs all variants.
// - "deep" runs all variants, with more seeds, rounds, keys or seconds.

import { wholeNumber } from "./whole-number.js";

const { TEST_DEPTH = "shallow", TEST_SEED = "1" } = process.env;
if (TEST_DEPTH !== "shallow" && TEST_DEPTH !== "full" && TEST_DEPTH !== "deep") {
  throw new Error(`TEST_DEPTH must be "shallow", "full" or "deep", not "${TEST_DEPTH}"`);
}

export const DEPTH = TEST_DEPTH;

/** The seed of every simulated or randomized test, or the first of its seeds. A test must pass with any value. */
export const SEED = wholeNumber("TEST_SEED", TEST_SEED, 0);

/** The first seed of the runs whose coverage a test asserts. Other seeds could miss a rare state by chance. */
export const FIXED_SEED = 1;

/** The first seeds of a test that both asserts its coverage and searches. */
export const FIRST_SEEDS: readonly number[] = [...new Set([FIXED_SEED, SEED])];

/** Marks the seed of a test that is about one stored run, which TEST_SEED must not change. */
export function storedSeed(seed: number): number {
  return seed;
}

/** Returns the size for the depth that TEST_DEPTH chooses. */
export function byDepth<T>(usual: T, deep: T): T {
  return DEPTH === "deep" ? deep : usual;
}

/** Returns the number of cases to run, given their number in a deep run. The other depths have a twentieth. */
export function cases(deep: number): number {
  return byDepth(Math.ceil(deep / 20), deep);
}

/** Returns `count` seeds, from `first` upwards. */
export function seedsOf(count: number, first = SEED): number[] {
  return Array.from({ length: count }, (_, i) => first + i);
}

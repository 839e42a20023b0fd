import { simulateStore as simulateFromSeedOne } from "../../../testing/index.js";
import { SEED, seedsOf } from "../runner/depth.js";

/**
 * The product's `simulateStore`, whose seeds begin at TEST_SEED. The product can only count from 1, so other seeds
 * take one call each, and each of them runs twice.
 */
export const simulateStore: typeof simulateFromSeedOne = async (options, body) => {
  if (SEED === 1 || options.seed !== undefined) return simulateFromSeedOne(options, body);
  const { seeds = 1, ...rest } = options;
  for (const seed of seedsOf(seeds)) await simulateFromSeedOne({ ...rest, seed }, body);
};

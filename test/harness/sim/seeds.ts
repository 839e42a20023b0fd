import { simulate } from "../../../sim/index.js";
import type { SimRuntime } from "../../../sim/index.js";
import { seedsOf } from "../runner/depth.js";
import { parseLabSettings } from "../runner/settings.js";

/** LAB_SEED and LAB_SEEDS choose the seeds, as for the lab suites. */
const chosen =
  "LAB_SEED" in process.env || "LAB_SEEDS" in process.env ? parseLabSettings(process.env).seeds : undefined;

/** A list of seeds, or the number of seeds from TEST_SEED upwards. */
export type Seeds = number | readonly number[];

/** Runs a story in a fresh simulation for each seed. A failure names the seed, so that it can be replayed alone. */
export async function forSeeds(seeds: Seeds, story: (runtime: SimRuntime) => Promise<void>): Promise<void> {
  const usual = typeof seeds === "number" ? seedsOf(seeds) : seeds;
  for (const seed of chosen ?? usual) {
    try {
      await simulate({ seed, limitMs: 600_000 }, story);
    } catch (error) {
      if (error instanceof Error) error.message += `\n(seed ${seed}: replay with LAB_SEED=${seed})`;
      throw error;
    }
  }
}

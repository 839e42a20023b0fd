// @module-tag slow

import { expect, test } from "vitest";

import { cases, FIXED_SEED, seedsOf } from "../harness/runner/depth.js";
import { vitestCommand } from "../harness/runner/replay-command.js";
import { type Counts, noCounts, runRegisters } from "./registers-sweep/run.js";

/** Runs the seeds, and returns how often each rare event happened. */
async function sweep(seeds: readonly number[]): Promise<Counts> {
  const counts = noCounts();
  const begin = performance.now();
  for (const seed of seeds) {
    try {
      await runRegisters(seed, counts);
    } catch (error) {
      const replay = vitestCommand({ TEST_SEED: String(seed) }, "registers-sweep");
      if (error instanceof Error) error.message += `\n(seed ${seed}; replay with ${replay})`;
      throw error;
    }
  }
  const seconds = (performance.now() - begin) / 1000;
  const figures = Object.entries(counts).map(([name, count]) => `${name} ${count}`);
  console.log(
    `${seeds.length} seeds in ${seconds.toFixed(1)} s, ${(seeds.length / seconds).toFixed(0)} a second: ${figures.join(", ")}`,
  );
  return counts;
}

test("single-decree Paxos, seed after seed: one value is chosen for a register, forever", async () => {
  await sweep(seedsOf(Number(process.env["PAXOS_SEEDS"] ?? cases(400))));
  const counts = await sweep(seedsOf(cases(400), FIXED_SEED));
  for (const name of Object.keys(counts) as (keyof Counts)[]) expect(counts[name], name).toBeGreaterThan(cases(20));
}, 3_600_000);

import { expect, test } from "vitest";

import type { Size } from "../harness/runner/size.js";
import { noCounts, runRegisters, type Counts } from "./registers-sweep/run.js";

/** PAXOS_SEEDS=10000 runs as many; PAXOS_SEED=17 replays one. */
const only = process.env["PAXOS_SEED"];

export function sizedTests(size: Size): void {
  test("single-decree Paxos, seed after seed: one value is chosen for a register, forever", async () => {
    const counts = noCounts();
    const begin = performance.now();
    const count = Number(process.env["PAXOS_SEEDS"] ?? size.count(400));
    const seeds = only === undefined ? Array.from({ length: count }, (_, i) => size.firstSeed + i) : [Number(only)];
    for (const seed of seeds) {
      try {
        await runRegisters(seed, counts);
      } catch (error) {
        const replay = `PAXOS_SEED=${seed} npx vitest run test/paxos/registers-sweep.soak.test.ts`;
        if (error instanceof Error) error.message += `\n(seed ${seed}; replay with ${replay})`;
        throw error;
      }
    }
    const seconds = (performance.now() - begin) / 1000;
    const figures = Object.entries(counts).map(([name, count]) => `${name} ${count}`);
    console.log(
      `${seeds.length} seeds in ${seconds.toFixed(1)} s, ${(seeds.length / seconds).toFixed(0)} a second: ${figures.join(", ")}`,
    );
    if (seeds.length < 100) return;
    for (const name of Object.keys(counts) as (keyof Counts)[])
      expect(counts[name], name).toBeGreaterThan(size.count(20));
  }, 3_600_000);
}

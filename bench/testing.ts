/**
 * Measures `simulateStore`: the CPU time of a seed with 20 virtual seconds of default faults, five servers and three
 * busy workers, and the heap in use as the seeds go by. The first third of the seeds warms up the compiler, and is
 * reported apart.
 */
import type { Clerk } from "../kvraft/index.js";
import { integer, readText } from "../runtime/index.js";
import { measureSeeds } from "./lib/seeds.js";

const GOAL_MS = 150;
const JOB_MS = 100;
const seeds = readText(integer(3), process.argv[2] ?? "300", "the number of seeds");

let jobs = 0;

/** The workers compete for one lock without a rest. */
async function worker(clerk: Clerk): Promise<never> {
  for (;;) {
    await clerk.withLock("jobs", { ttlMs: 2000 }, async () => {
      await new Promise((resolve) => setTimeout(resolve, JOB_MS));
      await clerk.transaction(async (tx) => tx.put("done", String(Number(await tx.get("done")) + 1)));
      jobs++;
    });
  }
}

await measureSeeds({ seeds, servers: 5, goalMs: GOAL_MS }, async (cluster) => {
  for (let i = 0; i < 3; i++) cluster.spawn(worker);
  await cluster.chaos(20_000);
});
console.log(`jobs per seed: ${(jobs / seeds).toFixed(0)}`);

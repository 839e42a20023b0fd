/**
 * Measures `simulateStore`: the CPU time of a seed with 20 virtual seconds of default faults, five servers and three busy workers,
 * and the heap in use as the seeds go by. The first third of the seeds warms up the compiler, and is reported apart.
 */
import type { Clerk } from "../kvraft/index.js";
import { integer, readText } from "../runtime/index.js";
import { simulateStore } from "../testing/index.js";
import { ownCpuMicros } from "./lib/figures.js";
import { finding, findingsTable, MB, megabytes } from "./lib/goals.js";

const GOAL_MS = 150;
const JOB_MS = 100;
const seeds = readText(integer(3), process.argv[2] ?? "300", "the number of seeds");
const warmUpSeeds = Math.floor(seeds / 3);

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

function reading(): { cpuMs: number; heapBytes: number; jobs: number } {
  globalThis.gc?.();
  return { cpuMs: ownCpuMicros() / 1000, heapBytes: process.memoryUsage().heapUsed, jobs };
}

const start = reading();
let warm = start;
let end = start;
// Both readings are taken at the start of a seed, so that they include all that the call keeps.
await simulateStore({ seeds: seeds + 1, servers: 5 }, async (cluster) => {
  if (cluster.seed === warmUpSeeds + 1) warm = reading();
  if (cluster.seed === seeds + 1) end = reading();
  for (let i = 0; i < 3; i++) cluster.spawn(worker);
  await cluster.chaos(20_000);
});

const measured = seeds - warmUpSeeds;
const seedMs = (end.cpuMs - warm.cpuMs) / measured;
const heaps = `${megabytes(warm.heapBytes)}, ${megabytes(end.heapBytes)}`;
console.log(
  findingsTable([
    finding(`CPU time per seed, first ${warmUpSeeds}`, `${((warm.cpuMs - start.cpuMs) / warmUpSeeds).toFixed(0)} ms`),
    finding(`CPU time per seed, next ${measured}`, `${seedMs.toFixed(0)} ms`, `${GOAL_MS} ms`, seedMs <= GOAL_MS),
    finding("jobs per seed", ((end.jobs - warm.jobs) / measured).toFixed(0)),
    finding(
      `heap after ${warmUpSeeds} and ${seeds} seeds`,
      heaps,
      "within 2 MB",
      end.heapBytes - warm.heapBytes < 2 * MB,
    ),
  ]),
);

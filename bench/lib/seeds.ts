// The measurement of the benchmark `testing`: the cost of one simulated test run (one seed).

import { simulateStore, type SimulatedCluster } from "kvraft/testing";
import { ownCpuMicros } from "./figures.js";
import { finding, findingsTable, MB, megabytes } from "./goals.js";

interface Reading {
  readonly cpuMs: number;
  readonly heapBytes: number;
}

function reading(): Reading {
  globalThis.gc?.();
  return { cpuMs: ownCpuMicros() / 1000, heapBytes: process.memoryUsage().heapUsed };
}

/**
 * Prints the CPU time of a seed of `simulateStore`, and the growth of the heap. The first third of the seeds is
 * reported apart.
 */
export async function measureSeeds(
  { seeds, servers, goalMs }: { seeds: number; servers: number; goalMs: number },
  body: (cluster: SimulatedCluster) => Promise<void>,
): Promise<void> {
  const warmUpSeeds = Math.floor(seeds / 3);
  const start = reading();
  let warm = start;
  let end = start;
  // Both readings are taken at the start of a seed, so that they include all the memory that `simulateStore` retains
  // from seed to seed.
  await simulateStore({ seeds: seeds + 1, servers }, (cluster) => {
    if (cluster.seed === warmUpSeeds + 1) warm = reading();
    if (cluster.seed === seeds + 1) end = reading();
    return body(cluster);
  });

  const measured = seeds - warmUpSeeds;
  const seedMs = (end.cpuMs - warm.cpuMs) / measured;
  const heaps = `${megabytes(warm.heapBytes)}, ${megabytes(end.heapBytes)}`;
  const isSteady = end.heapBytes - warm.heapBytes < 2 * MB;
  console.log(
    findingsTable([
      finding(`CPU time per seed, first ${warmUpSeeds}`, `${((warm.cpuMs - start.cpuMs) / warmUpSeeds).toFixed(0)} ms`),
      finding(`CPU time per seed, next ${measured}`, `${seedMs.toFixed(0)} ms`, `${goalMs} ms`, seedMs <= goalMs),
      finding(`heap after ${warmUpSeeds} and ${seeds} seeds`, heaps, "within 2 MB", isSteady),
    ]),
  );
}

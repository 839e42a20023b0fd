// Measures the sharded store: simulated throughput over many shard groups and, on real processes, the cost of routing
// and the pause of a move.
//
// Each simulated machine has one CPU, which takes 30 µs per request and 50 ns per byte sent or received. Its disk syncs
// in 0.5 to 1 ms, and its links carry 1 Gbit/s with a delay of 0.25 ms.
//
// Eight client processes, which take no CPU time, run 512 callers per shard group for 0.4 s. They put values of 256
// bytes under 100,000 keys, spread evenly over 256 shards. With more client processes the batches would be smaller, and
// each put would cost more.

import { writeFileSync } from "node:fs";

import { beginBenchmark, chosen } from "./lib/command.js";
import { measurePause } from "./lib/shards/pause.js";
import { measureRouting } from "./lib/shards/routing.js";
import { measureScaling } from "./lib/shards/scaling.js";

const options = beginBenchmark({
  parts: ["scaling,routing,pause", "which parts"],
  groups: ["1,2,4,8,16,32", "scaling: the numbers of groups"],
  clients: ["8", "scaling: the number of client processes"],
  plot: [undefined, "scaling: writes the plot to this file, as SVG"],
  rounds: ["9", "routing and pause: the number of measurements, of which the median counts"],
  scale: ["1", "pause: multiplies the size of each shard"],
});

const PARTS: Readonly<Record<string, () => Promise<string>>> = {
  scaling: async () => {
    const { table, svg } = await measureScaling(options.groups.split(",").map(Number), Number(options.clients));
    if (options.plot !== undefined) writeFileSync(options.plot, svg);
    return table;
  },
  routing: () => measureRouting(options.dir, Number(options.rounds)),
  pause: () => measurePause(options.dir, Number(options.rounds), Number(options.scale)),
};

for (const part of chosen("parts", options.parts, Object.keys(PARTS))) console.log(`${await PARTS[part]?.()}\n`);

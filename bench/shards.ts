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
import { parseArgs } from "node:util";

import { measurePause } from "./lib/shards/pause.js";
import { measureRouting } from "./lib/shards/routing.js";
import { measureScaling } from "./lib/shards/scaling.js";

const HELP = `npm run bench -- shards [options]

  --parts scaling,routing,pause
  --groups 1,2,4,8,16,32   scaling: the numbers of groups
  --clients 8              scaling: the number of client processes
  --plot FILE              scaling: writes the plot as SVG
  --rounds 9               routing and pause: the number of measurements, of which the median counts
  --scale 1                pause: multiplies the size of each shard
  --dir build/bench        the folder for the nodes' data, on a disk
`;

const { values: options } = parseArgs({
  options: {
    parts: { type: "string", default: "scaling,routing,pause" },
    groups: { type: "string", default: "1,2,4,8,16,32" },
    clients: { type: "string", default: "8" },
    plot: { type: "string" },
    rounds: { type: "string", default: "9" },
    scale: { type: "string", default: "1" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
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

const parts = options.parts.split(",");
if (options.help || !parts.every((part) => Object.hasOwn(PARTS, part))) {
  process.stdout.write(HELP);
  process.exitCode = options.help ? 0 : 2;
} else {
  for (const part of parts) console.log(`${await PARTS[part]?.()}\n`);
}

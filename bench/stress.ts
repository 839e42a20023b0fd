/**
 * Measures real clusters under stress: large states, slow and distant links, memory pressure and heavy clients. It runs
 * three `kvraft serve` processes with synced disks on loopback, and this process generates the load. Each figure is
 * printed beside its goal. See --help.
 */
import { mkdirSync } from "node:fs";
import { parseArgs } from "node:util";

import { SeededRandom } from "../runtime/index.js";
import type { NodeConfig } from "../server/index.js";
import { measureCatchUp } from "./lib/stress/catch-up.js";
import { beginBenchmark } from "./lib/command.js";
import { measureFairness } from "./lib/stress/fairness.js";
import { findingsTable, type Finding } from "./lib/goals.js";
import { measureMemory } from "./lib/stress/memory.js";
import { Nodes, serving } from "./lib/nodes.js";
import { PROGRAM } from "./lib/package.js";
import { describeLoad } from "./lib/sides.js";
import { LARGE_VALUES, measureSlowLink, SMALL_VALUES } from "./lib/stress/slow-link.js";
import { measureSnapshots } from "./lib/stress/snapshots.js";

const PROBE = new URL("./lib/probe.js", import.meta.url).href;
const NODES = 3;
const CATCH_UP_LIMIT_SECONDS = 90;

const HELP = `npm run bench -- stress [options]

  --parts snapshots,catch-up,slow-link,memory,fairness   which parts
  --seconds 20                                           measured for each load
  --dir build/bench                                      where the data are, on a disk; removed afterwards
`;

const { values: options } = parseArgs({
  options: {
    parts: { type: "string", default: "snapshots,catch-up,slow-link,memory,fairness" },
    seconds: { type: "string", default: "20" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
});

const seconds = Number(options.seconds);
const random = new SeededRandom(1);

const prepare = (settings?: Partial<NodeConfig>): Promise<Nodes> =>
  Nodes.prepare(PROGRAM, options.dir, NODES, serving(settings), ["--expose-gc", "--import", PROBE]);

/** Each part starts its own clusters. */
const PARTS: Readonly<Record<string, () => Promise<Finding[]>>> = {
  async snapshots() {
    await using nodes = await prepare();
    return await measureSnapshots(nodes, seconds);
  },
  async "catch-up"() {
    await using nodes = await prepare({ httpPort: 0 });
    return await measureCatchUp(nodes, random, CATCH_UP_LIMIT_SECONDS);
  },
  async "slow-link"() {
    const findings: Finding[] = [];
    for (const scene of [SMALL_VALUES, LARGE_VALUES]) {
      await using nodes = await prepare();
      findings.push(...(await measureSlowLink(nodes, random, scene, seconds)));
    }
    return findings;
  },
  memory: () => measureMemory(prepare, seconds),
  async fairness() {
    await using nodes = await prepare();
    return await measureFairness(PROGRAM, nodes, seconds);
  },
};

async function main(): Promise<void> {
  mkdirSync(options.dir, { recursive: true });
  for (const name of options.parts.split(",")) {
    const part = PARTS[name];
    if (part === undefined) throw new Error(`there is no part "${name}"; see --help`);
    const started = performance.now();
    const findings = await part();
    const took = ((performance.now() - started) / 1000).toFixed(0);
    console.log(`${name}, ${took} s, ${describeLoad()}`);
    console.log(`${findingsTable(findings)}\n`);
  }
}

beginBenchmark(options, HELP);
await main();
// Exit explicitly, because after the proxies have reset sockets, Node 20 can stay busy forever instead of exiting.
process.exit();

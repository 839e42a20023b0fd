/**
 * Measures real clusters under stress: large states, slow and distant links, memory pressure and heavy clients. It runs
 * three `kvraft serve` processes with synced disks on loopback, and this process generates the load. Each figure is
 * printed beside its goal. See --help.
 */

import { SeededRandom } from "../runtime/index.js";
import type { NodeConfig } from "../server/index.js";
import { measureCatchUp } from "./lib/stress/catch-up.js";
import { beginBenchmark, chosen } from "./lib/command.js";
import { measureFairness } from "./lib/stress/fairness.js";
import { findingsTable, type Finding } from "./lib/goals.js";
import { measureMemory } from "./lib/stress/memory.js";
import { Nodes, PROBE, serving } from "./lib/nodes.js";
import { PROGRAM } from "./lib/package.js";
import { describeLoad } from "./lib/sides.js";
import { LARGE_VALUES, measureSlowLink, SMALL_VALUES } from "./lib/stress/slow-link.js";
import { measureSnapshots } from "./lib/stress/snapshots.js";

const NODES = 3;
const CATCH_UP_LIMIT_SECONDS = 90;

const options = beginBenchmark({
  parts: ["snapshots,catch-up,slow-link,memory,fairness", "which parts"],
  seconds: ["20", "measured for each load"],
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

for (const name of chosen("parts", options.parts, Object.keys(PARTS))) {
  const started = performance.now();
  const findings = await PARTS[name]!();
  const took = ((performance.now() - started) / 1000).toFixed(0);
  console.log(`${name}, ${took} s, ${describeLoad()}`);
  console.log(`${findingsTable(findings)}\n`);
}
// Exit explicitly, because after the proxies have reset sockets, Node 20 can stay busy forever instead of exiting.
process.exit();

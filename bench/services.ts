/**
 * Measures `cluster.run`, which runs a user's service in the simulator: the CPU time of a seed with four starts of an
 * Express service and twelve requests, and the heap in use as the seeds go by. The first third of the seeds warms up
 * the compiler. It installs Express into build/bench on first use.
 */
import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

import { integer, readText } from "../runtime/index.js";
import type { SimulatedCluster } from "../testing/index.js";
import { measureSeeds } from "./lib/seeds.js";

const GOAL_MS = 200;
const EXPRESS = "express@5.3.0";
const SERVICE = `
const { clerk } = require("kvraft/server").connect();
const app = require("express")();
app.post("/count", async (request, response) => response.json(await clerk.increment("count")));
app.listen(80);
`;

const seeds = readText(integer(3), process.argv[2] ?? "300", "the number of seeds");
const prefix = resolve("build/bench", EXPRESS);
const file = join(prefix, "service.cjs");
if (!existsSync(file)) execFileSync("npm", ["install", "--silent", "--ignore-scripts", "--prefix", prefix, EXPRESS]);
writeFileSync(file, SERVICE);

async function scenario(cluster: SimulatedCluster): Promise<void> {
  const machines = ["a", "b", "c"].map((name) => cluster.run(file, { name }));
  for (let round = 1; round <= 4; round++) {
    for (const { name } of machines) await (await fetch(`http://${name}/count`, { method: "POST" })).json();
    if (round !== 2) continue;
    machines[0]?.crash();
    machines[0]?.start();
    await cluster.clock.sleep(100);
  }
}

await measureSeeds({ seeds, servers: 3, goalMs: GOAL_MS }, scenario);

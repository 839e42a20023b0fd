// Tests the wallet in the simulator: node check.mjs [--seeds 20] [--mistake visits | deposits | statements]
// It needs `npm install pg ioredis @electric-sql/pglite`.
import { simulateStore } from "kvraft/testing";

import { parseArgs } from "node:util";

import { walletScenario } from "./scenario.mjs";

const MISTAKES = ["visits", "deposits", "statements"];

const options = { seeds: { type: "string", default: "20" }, mistake: { type: "string" } };
const { seeds, mistake } = parseArgs({ options }).values;
if (mistake !== undefined && !MISTAKES.includes(mistake)) {
  console.error(`there is no mistake ${JSON.stringify(mistake)}; choose one of ${MISTAKES.join(", ")}`);
  process.exit(2);
}

// A mistake is a faulty version of one file.
const file = (path) => new URL(path, import.meta.url);
const name = `${String(mistake)}.mjs`;
const modules = mistake === undefined ? {} : { [file(name)]: file(`mistakes/${name}`) };

try {
  await simulateStore({ seeds: Number(seeds) }, (cluster) => walletScenario(cluster, modules));
  console.log("all seeds passed");
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}

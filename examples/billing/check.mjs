// Tests the billing worker: node check.mjs [--seeds 100] [--mistake NAME]
import { parseArgs } from "node:util";

import { simulateStore } from "kvraft/testing";

import { MISTAKES } from "./mistakes.mjs";
import { billingScenario } from "./scenario.mjs";
import { BillingWorker } from "./worker.mjs";

const options = { seeds: { type: "string", default: "100" }, mistake: { type: "string" } };
const { seeds, mistake } = parseArgs({ options }).values;
if (mistake !== undefined && !Object.hasOwn(MISTAKES, mistake)) {
  console.error(`there is no mistake ${JSON.stringify(mistake)}; choose one of ${Object.keys(MISTAKES).join(", ")}`);
  process.exit(2);
}

try {
  const Worker = MISTAKES[mistake] ?? BillingWorker;
  await simulateStore({ seeds: Number(seeds) }, (cluster) => billingScenario(cluster, Worker));
  console.log("all seeds passed");
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}

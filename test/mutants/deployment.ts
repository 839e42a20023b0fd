import type { Edit, Mutant } from "./mutant.js";

function mutant(name: string, bug: string, edit: Edit): Mutant {
  const note = "the sweep has no orchestrator and no scraper";
  return { name, bug, edits: [edit], scripts: ["test/server/deployment.test.ts"], note };
}

/** Bugs in what a node offers to orchestrators and scrapers. */
export const deploymentMutants: readonly Mutant[] = [
  mutant("deploy-status-exposed", "exposeMetrics also serves the status to other machines", [
    "server/monitoring/http.ts",
    "if (!isLocal && isStatusLocal) {",
    "if (!isLocal && isStatusLocal && port === 0) {",
  ]),
  mutant("deploy-service-link-read", "the variable of a Service is read as a setting", [
    "server/config/sources.ts",
    'source === "variable" && isServiceLink',
    'source === "flag" && isServiceLink',
  ]),
  mutant("deploy-name-awaited-forever", "a misspelt host name never fails the start", [
    "server/peers/await-name.ts",
    " || leftMs <= 0",
    "",
  ]),
  mutant("deploy-counter-starts-late", "a counter has no sample before its first event", [
    "server/monitoring/metrics.ts",
    "counter.inc({ group }, 0)",
    "void counter",
  ]),
  mutant("deploy-gauge-outlives-peer", "a removed peer stays in the metrics", [
    "server/monitoring/metrics.ts",
    "if (labelNames.length > 0) gauge.reset();",
    "",
  ]),
];

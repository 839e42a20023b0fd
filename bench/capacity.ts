/**
 * Fills nodes with gigabytes of values, and measures memory, CPU time, pauses and restarts, beside etcd. See --help.
 */
import { loadavg } from "node:os";

import { etcd } from "./lib/capacity/etcd.js";
import { servedKvraft } from "./lib/capacity/kvraft.js";
import { measureNode, type Capacity } from "./lib/capacity/one-node.js";
import { callersOf, putEach, type Data } from "./lib/capacity/puts.js";
import type { System } from "./lib/capacity/system.js";
import { MAX_PEAK, measureCluster } from "./lib/capacity/three-nodes.js";
import { beginBenchmark, chosen, refuse } from "./lib/command.js";
import { hasEtcd, PACKAGES } from "./lib/etcd/cluster.js";
import { grouped, markdownTable } from "./lib/figures.js";
import { finding, findingsTable, type Finding } from "./lib/goals.js";
import { watchHost } from "./lib/sides.js";

const GB = 1e9;
/** The goal for memory at rest, as a multiple of the data's size. */
const MAX_MEMORY = 1.5;
/** The goal for a put's CPU time at the largest size, as a multiple of that at the smallest. */
const MAX_COST = 1.5;
const MAX_PAUSE_MS = 150;
const PARTS = ["kvraft", "etcd", "cluster"];

const options = beginBenchmark({
  parts: [PARTS.join(), `one node of kvraft; one of etcd, which needs ${PACKAGES}; three that restart, and a fourth`],
  gigabytes: ["0.8,8", "the sizes of the single node; it needs twice the largest in memory, and six times on disk"],
  "cluster-gigabytes": ["2", "the size of each node of the cluster"],
  overwrite: ["0.1", "the fraction of its keys that the full node writes again; from 1 on, that includes a snapshot"],
  "value-bytes": ["4096", "the size of each value"],
  values: ["bytes", "or text"],
});
const parts = chosen("parts", options.parts, PARTS);
const sizes = options.gigabytes.split(",").map(Number);
const kind = options.values as Data["kind"];
const valueBytes = Number(options["value-bytes"]);
const dataOf = (gigabytes: number): Data => ({ keys: Math.ceil((gigabytes * GB) / valueBytes), valueBytes, kind });

interface Run extends Capacity {
  readonly name: string;
  readonly gigabytes: number;
}

const inGb = (bytes?: number): string => (bytes === undefined ? "" : `${(bytes / GB).toFixed(2)} GB`);
const inMs = (ms?: number): string => (ms === undefined ? "" : `${grouped(ms)} ms`);

const ROWS: Readonly<Record<string, (run: Run) => string>> = {
  "memory at rest": ({ restBytes }) => inGb(restBytes),
  "peak while filling": ({ fill }) => inGb(fill.peakBytes),
  "peak while overwriting": ({ overwrite }) => inGb(overwrite.peakBytes),
  "peak of a restart": ({ restartPeakBytes }) => inGb(restartPeakBytes),
  "peak of a backup": ({ backupPeakBytes }) => inGb(backupPeakBytes),
  "CPU time of a put, new key": ({ fill }) => `${grouped(fill.cpuMicros)} µs`,
  "CPU time of a put, overwrite": ({ overwrite }) => `${grouped(overwrite.cpuMicros)} µs`,
  "puts a second, new keys": ({ fill }) => grouped(fill.perSecond),
  "slowest put": ({ fill, overwrite }) => inMs(Math.max(fill.slowestMs, overwrite.slowestMs)),
  "longest pause": ({ pause }) => inMs(pause?.ownMs),
  "  with waits for a core": ({ pause }) => inMs(pause?.ms),
  "  during the restart": ({ restartPause }) => inMs(restartPause?.ownMs),
  restart: ({ restartMs }) => `${(restartMs / 1000).toFixed(1)} s`,
};

function goalsOf(small: Run, large: Run): Finding[] {
  const ratio = (what: string, value: number, most: number): Finding =>
    finding(what, value.toFixed(2), `at most ${most}`, value <= most);
  const pauseMs = large.pause?.ownMs ?? NaN;
  return [
    ratio(`memory at rest / data, at ${large.gigabytes} GB`, large.restBytes / (large.gigabytes * GB), MAX_MEMORY),
    ratio("peak of a restart / at rest", large.restartPeakBytes / large.restBytes, MAX_PEAK),
    ratio("peak of a backup / at rest", (large.backupPeakBytes ?? NaN) / large.restBytes, MAX_PEAK),
    ratio(`put of a new key / at ${small.gigabytes} GB`, large.fill.cpuMicros / small.fill.cpuMicros, MAX_COST),
    ratio(`overwrite / at ${small.gigabytes} GB`, large.overwrite.cpuMicros / small.overwrite.cpuMicros, MAX_COST),
    finding("longest pause", inMs(pauseMs), `at most ${MAX_PAUSE_MS} ms`, pauseMs <= MAX_PAUSE_MS),
  ];
}

function systemOf(name: string, data: Data): Promise<System<number>> {
  if (name === "kvraft") return servedKvraft(options.dir, (clerk, puts) => putEach(clerk, data, puts));
  const argumentsOf = (puts: number): string[] => [puts, data.keys, valueBytes, callersOf(data)].map(String);
  return etcd(options.dir, "bench/lib/etcd/fill.go", argumentsOf);
}

async function main(): Promise<void> {
  const describeHost = watchHost();
  const runs: Run[] = [];
  for (const name of parts.filter((part) => part !== "cluster")) {
    for (const gigabytes of sizes) {
      console.error(`${name}, ${gigabytes} GB`);
      const data = dataOf(gigabytes);
      const overwrites = Math.ceil(data.keys * Number(options.overwrite));
      await using system = await systemOf(name, data);
      runs.push({ name, gigabytes, ...(await measureNode(system, data, overwrites)) });
    }
  }
  const header = ["", ...runs.map(({ name, gigabytes }) => `${name}, ${gigabytes} GB`)];
  const rows = Object.entries(ROWS).map(([what, cell]) => [what, ...runs.map(cell)]);
  if (runs.length > 0) console.log(`${markdownTable([header, ...rows])}\n`);
  const own = runs.filter(({ name }) => name === "kvraft");
  if (own.length > 1) console.log(`${findingsTable(goalsOf(own[0] as Run, own.at(-1) as Run))}\n`);
  if (parts.includes("cluster")) {
    const findings = await measureCluster(options.dir, dataOf(Number(options["cluster-gigabytes"])));
    console.log(`${findingsTable(findings)}\n`);
  }
  console.log(`${describeHost()}; load ${(loadavg()[0] as number).toFixed(1)}`);
}

const numbers = [...sizes, valueBytes, Number(options["cluster-gigabytes"]), Number(options.overwrite)];
if (!numbers.every((number) => number > 0)) refuse("the sizes and --overwrite must be numbers above 0");
if (kind !== "bytes" && kind !== "text") refuse(`--values takes bytes or text, not "${options.values}"`);
if (parts.includes("etcd") && !(await hasEtcd())) refuse(`install ${PACKAGES}, or leave etcd out of --parts`);
await main();

// Runs one benchmark by name: `npm run bench -- NAME [options]`.

import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

import { installPackage } from "../tools/launcher/index.js";
import { ROOT } from "./lib/package.js";

interface Benchmark {
  readonly about: string;
  /** Each runs in its own process, so that one cannot warm up or fill the heap of another. */
  readonly programs: readonly URL[];
  readonly nodeOptions?: readonly string[];
}

const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  etcd: {
    about: "the same loads on kvraft and on etcd, or on a release: --rival 0.13.0",
    programs: [new URL("./etcd.js", import.meta.url)],
  },
  "etcd-reads": {
    about: "the CPU time of lists and gets at an earlier revision, and of a snapshot, beside etcd",
    programs: [new URL("./etcd-reads.js", import.meta.url)],
  },
  chart: {
    about: "draws the ratios of docs/reference/performance.md; --check only compares",
    programs: [new URL("./chart.js", import.meta.url)],
  },
  scale: {
    about: "cost per operation at a usual size and at ten times that",
    programs: [new URL("./scale.js", import.meta.url)],
  },
  stress: {
    about: "large states, slow links, memory and heavy clients",
    programs: [new URL("./stress.js", import.meta.url)],
  },
  backup: {
    about: "an online backup of 1 GB under writes",
    programs: [new URL("./backup.js", import.meta.url)],
  },
  export: {
    about: "the CPU time of an export of keys with a TTL, and of a repeated import",
    programs: [new URL("./export.js", import.meta.url)],
  },
  capacity: {
    about: "memory, CPU time, pauses and restarts with 8 GB, beside etcd",
    programs: [new URL("./capacity.js", import.meta.url)],
  },
  "many-keys": {
    about: "memory, CPU time, pauses and a restart with millions of small keys, beside Redis and etcd",
    programs: [new URL("./many-keys.js", import.meta.url)],
  },
  embedded: {
    about: "openStore beside SQLite and lmdb",
    programs: [new URL("./embedded.js", import.meta.url)],
  },
  queue: { about: "the work queue beside BullMQ", programs: [new URL("./queue.js", import.meta.url)] },
  "small-store": {
    about: "the memory and the restart of a store with 100 keys, after a million writes; starts after a load",
    programs: [new URL("./small-store.js", import.meta.url)],
  },
  full: {
    about: "the peak memory of a full node under load, for each class of keys",
    programs: [new URL("./full.js", import.meta.url)],
  },
  integrity: {
    about: "the cost of scrubbing and comparing 1 GB",
    programs: [new URL("./integrity.js", import.meta.url)],
  },
  shards: {
    about: "simulated scaling over groups, the cost of routing, and the pause of a move",
    programs: [new URL("./shards.js", import.meta.url)],
  },
  start: {
    about: "start-up time of a command and of the demo, and memory of an idle node",
    programs: [new URL("./start.js", import.meta.url)],
  },
  connections: {
    about: "memory and CPU time of 10,000 idle connections to one node, beside etcd",
    programs: [new URL("./connections.js", import.meta.url)],
  },
  engines: {
    about: "messages and latency of Raft and Paxos, in virtual time",
    programs: [new URL("./engines.js", import.meta.url)],
  },
  groups: { about: "many Paxos groups in one node", programs: [new URL("./groups.js", import.meta.url)] },
  testing: {
    about: "CPU time and memory of simulateStore over many seeds: 300, or the number that is given",
    programs: [new URL("./testing.js", import.meta.url)],
    nodeOptions: ["--expose-gc"],
  },
};

const USAGE = [
  "npm run bench -- NAME [options]",
  "",
  ...Object.entries(BENCHMARKS).map(([name, { about }]) => `  ${name.padEnd(14)}${about}`),
].join("\n");

const words = process.argv.slice(2);
// `--rival` without a name before it selects the benchmark "etcd".
const [name = "--help", ...options] = /^--rival(=|$)/.test(words[0] ?? "") ? ["etcd", ...words] : words;
const benchmark = Object.hasOwn(BENCHMARKS, name) ? BENCHMARKS[name] : undefined;
if (name === "--help") {
  console.log(USAGE);
} else if (benchmark === undefined) {
  console.error(`there is no benchmark "${name}"\n\n${USAGE}`);
  process.exit(2);
}
installPackage(ROOT);
for (const program of benchmark?.programs ?? []) {
  const args = [...(benchmark?.nodeOptions ?? []), fileURLToPath(program), ...options];
  const { status } = spawnSync(process.execPath, args, { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}

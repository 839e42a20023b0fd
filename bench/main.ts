// Runs one benchmark by name: `npm run bench -- NAME [options]`.

import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

import { installPackage } from "../tools/launcher/index.js";
import { ROOT } from "./lib/package.js";

/** What each benchmark measures. Its program is the file of the same name in this folder. */
const BENCHMARKS: Readonly<Record<string, string>> = {
  etcd: "the same loads on kvraft and on etcd, or on a release: --rival 0.15.0",
  "etcd-reads": "the CPU time of lists and gets at an earlier revision, and of a snapshot, beside etcd",
  chart: "draws the ratios of docs/reference/performance.md; --check only compares",
  scale: "cost per operation at a usual size and at ten times that",
  stress: "large states, slow links, memory and heavy clients",
  backup: "an online backup of 1 GB under writes",
  export: "the CPU time of an export of keys with a TTL, and of a repeated import",
  capacity: "memory, CPU time, pauses and restarts with 8 GB, beside etcd",
  "many-keys": "memory, CPU time, pauses and a restart with millions of small keys, beside Redis and etcd",
  "large-values": "the CPU time of calls with values of 100 KB and 1 MB, beside a release or etcd",
  embedded: "openStore beside SQLite and lmdb",
  queue: "the work queue beside BullMQ",
  "queue-calls": "the calls that inspect and steer a queue, with a large backlog",
  "small-store": "the memory and the restart of a store with 100 keys, after a million writes; starts after a load",
  full: "the peak memory of a full node under load, for each class of keys",
  integrity: "the cost of scrubbing and comparing 1 GB",
  shards: "simulated scaling over groups, the cost of routing, and the pause of a move",
  start: "start-up time of a command and of the demo, and memory of an idle node",
  connections: "memory and CPU time of 10,000 idle connections to one node, beside etcd",
  engines: "messages and latency of Raft and Paxos, in virtual time",
  groups: "many Paxos groups in one node",
  testing: "CPU time and memory of simulateStore over many seeds: 300, or the number that is given",
};

const USAGE = [
  "npm run bench -- NAME [options]",
  "",
  ...Object.entries(BENCHMARKS).map(([name, about]) => `  ${name.padEnd(14)}${about}`),
].join("\n");

const words = process.argv.slice(2);
// `--rival` without a name before it selects the benchmark "etcd".
const [name = "--help", ...options] = /^--rival(=|$)/.test(words[0] ?? "") ? ["etcd", ...words] : words;
if (name === "--help") {
  console.log(USAGE);
} else if (Object.hasOwn(BENCHMARKS, name)) {
  installPackage(ROOT);
  const nodeFlags = name === "testing" ? ["--expose-gc"] : [];
  const program = fileURLToPath(new URL(`./${name}.js`, import.meta.url));
  process.exitCode = spawnSync(process.execPath, [...nodeFlags, program, ...options], { stdio: "inherit" }).status ?? 1;
} else {
  console.error(`there is no benchmark "${name}"\n\n${USAGE}`);
  process.exitCode = 2;
}

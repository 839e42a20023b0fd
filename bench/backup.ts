/**
 * Measures an online backup of a large store under writes: its speed, its cost in memory, and its elections. It runs
 * three `kvraft serve` processes with synced disks on loopback, and this process reads the backup. See --help.
 */
import { execFile } from "node:child_process";
import { statSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { readParts } from "../server/backup/format.js";
import type { KvClient } from "../server/index.js";
import { freePorts } from "../tools/launcher/index.js";
import { beginBenchmark } from "./lib/command.js";
import { ask, countElections, finding, findingsTable, MB, megabytes, type Finding } from "./lib/goals.js";
import { isLeader, PROBE, serving, startNodes, type ArgumentsOf, type Nodes } from "./lib/nodes.js";
import { residentOf, takePeakOf } from "./lib/resident.js";
import { describeLoad } from "./lib/sides.js";
import { fillState, runSteadyLoad } from "./lib/stress/steady-load.js";

const VALUE_BYTES = 4000;
const PUTS_PER_SECOND = 200;
const MAX_GROWTH_BYTES = 200 * MB;

const options = beginBenchmark({
  megabytes: ["1000", "the size of the store"],
  format: ["kvraft", "or etcd, which also measures etcdctl snapshot save and needs that program"],
});

/** Takes a backup, and resolves to its size. */
type Reader = (client: KvClient, etcdPort: number, nodes: Nodes) => Promise<number>;

const READERS: Record<string, Record<string, Reader>> = {
  kvraft: {
    async "backup, read and verified"(client) {
      let bytes = 0;
      for await (const part of readParts(client.backup())) if (part.type === "snapshot") bytes += part.bytes.length;
      return bytes;
    },
  },
  etcd: {
    async "backup in etcd's format"(client) {
      let bytes = 0;
      for await (const chunk of client.backup({ format: "etcd" })) bytes += chunk.length;
      return bytes;
    },
    async "etcdctl snapshot save"(_client, etcdPort, { directory }) {
      const file = join(directory, "snapshot.db");
      await promisify(execFile)("etcdctl", [`--endpoints=127.0.0.1:${etcdPort}`, "snapshot", "save", file]);
      return statSync(file).size;
    },
  },
};

async function measureAll(): Promise<Finding[]> {
  const readers = READERS[options.format];
  if (readers === undefined) throw new Error(`--format must be kvraft or etcd, not ${options.format}`);
  const bytes = Number(options.megabytes) * MB;
  const flags = ["--max-old-space-size=4096", "--import", PROBE];
  const etcdPorts = await freePorts(3);
  const argumentsOf: ArgumentsOf = (id, all) => {
    const etcd = options.format === "etcd" && { etcdPort: etcdPorts[id - 1] as number };
    return serving({ maxStateBytes: 2 * bytes, ...etcd })(id, all);
  };
  await using nodes = await startNodes(options.dir, argumentsOf, flags);
  await using client = nodes.connect();
  const plan = { keys: Math.ceil(bytes / VALUE_BYTES), valueBytes: VALUE_BYTES, putsPerSecond: PUTS_PER_SECOND };
  await fillState([client.clerk], plan);
  const findings: Finding[] = [];
  for (const [name, reader] of Object.entries(readers)) {
    const { id } = await nodes.until(client, isLeader);
    const take = (): Promise<number> => reader(client, etcdPorts[id - 1] as number, nodes);
    findings.push(...(await measure(name, take, { nodes, client, id, plan })));
  }
  return findings;
}

interface Scene {
  readonly nodes: Nodes;
  readonly client: KvClient;
  /** The leader. */
  readonly id: number;
  readonly plan: { readonly keys: number; readonly valueBytes: number; readonly putsPerSecond: number };
}

async function measure(
  what: string,
  take: () => Promise<number>,
  { nodes, client, id, plan }: Scene,
): Promise<Finding[]> {
  const pids = [nodes.process(id).pid as number, process.pid];
  const before = pids.map(residentOf);
  let peaks = pids.map(takePeakOf);
  let read = 0;
  let seconds = 0;
  const backUp = async (): Promise<void> => {
    const begun = performance.now();
    read = await take();
    seconds = (performance.now() - begun) / 1000;
    peaks = pids.map(takePeakOf);
  };
  // Reading the longest pause of the node's event loop resets it. `takePeakOf` does the same for the peak of memory.
  await ask(nodes, id, "pause");
  const { result: puts, elections } = await countElections(nodes, client, async () => {
    const load = runSteadyLoad([client.clerk], { ...plan, seconds: 600 }, () => seconds > 0);
    return (await Promise.all([load, backUp()]))[0];
  });
  const pause = await ask(nodes, id, "pause");
  const growthOf = (name: string, i: number): Finding => {
    const growth = (peaks[i] as number) - (before[i] as number);
    const holds = Number.isNaN(growth) ? null : growth < MAX_GROWTH_BYTES;
    return finding(
      `peak growth of the ${name}'s memory`,
      megabytes(growth),
      `under ${megabytes(MAX_GROWTH_BYTES)}`,
      holds,
    );
  };
  return [
    finding(what, `${megabytes(read)} in ${seconds.toFixed(1)} s`),
    ...["leader", "benchmark"].map(growthOf),
    finding("elections", `${elections}`, "0", elections === 0),
    finding("longest pause of the leader", `${pause.ownMs.toFixed(0)} ms`),
    finding("p50 and p99 of puts meanwhile", `${puts.p50Ms.toFixed(0)}, ${puts.p99Ms.toFixed(0)} ms`),
    finding("puts that failed", `${puts.failed} of ${puts.puts}`, "0", puts.failed === 0),
  ];
}

const findings = await measureAll();
console.log(describeLoad());
console.log(findingsTable(findings));

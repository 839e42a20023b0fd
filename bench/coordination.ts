/**
 * Measures locks, transactions and watches, and prints each figure beside its goal. It runs three processes with synced
 * disks on loopback, and this process generates the load. If etcd is installed, it is measured for comparison. See
 * --help.
 */
import { mkdirSync } from "node:fs";
import { parseArgs } from "node:util";

import type { Clerk } from "../kvraft/index.js";
import { beginBenchmark } from "./lib/command.js";
import { hasEtcd, PACKAGES } from "./lib/etcd/cluster.js";
import { grouped, percentile } from "./lib/figures.js";
import { finding, findingsTable, type Finding } from "./lib/goals.js";
import { isLeader, Nodes, serving } from "./lib/nodes.js";
import { INSTALLED, loadPackage, PROGRAM } from "./lib/package.js";
import { etcdSide, kvraftSide, ratioOf, takeTurn, warmUp, watchHost, type Turn } from "./lib/sides.js";
import { measureWatches } from "./lib/stress/watches.js";

const NODES = 3;
/** The default heartbeat interval. */
const HEARTBEAT_MS = 50;

const HELP = `npm run bench -- coordination [options]

  --parts etcd,hand-over,watches   which parts; the first needs ${PACKAGES}
  --clients 64                     of locks and transactions
  --seconds 5                      measured for each load
  --rounds 10                      etcd and kvraft, idle and busy clusters take turns, and the median counts
  --dir build/bench                where the data are, on a disk; removed afterwards
`;

const { values: options } = parseArgs({
  options: {
    parts: { type: "string", default: "etcd,hand-over,watches" },
    clients: { type: "string", default: "64" },
    seconds: { type: "string", default: "5" },
    rounds: { type: "string", default: "10" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
});

const seconds = Number(options.seconds);
const clients = Number(options.clients);

const prepare = (): Promise<Nodes> => Nodes.prepare(PROGRAM, options.dir, NODES, serving());

const MIXES = ["put", "lock", "transaction"] as const;

/**
 * Compares with etcd. Each round measures all three mixes on both clusters, so that a change in the machine's speed
 * favours none.
 */
async function besideEtcd(): Promise<Finding[]> {
  if (!(await hasEtcd())) return [finding(`beside etcd: not measured, because ${PACKAGES} are not installed`, "")];
  await using own = await kvraftSide(await loadPackage("kvraft", INSTALLED), options.dir);
  await using etcd = await etcdSide(options.dir);
  for (const side of [own, etcd]) await warmUp(side, 2 * seconds);
  const turns = { put: [] as Turn[], lock: [] as Turn[], transaction: [] as Turn[] };
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const mix of MIXES) {
      const turn = await takeTurn([own, etcd], { mix, clients, connections: 1 }, seconds, round);
      // The first round warms up.
      if (round > 0) turns[mix].push(turn);
    }
  }
  // The goal: beside etcd, locks and transactions do at least as well as plain puts.
  const least = percentile(turns.put.map(ratioOf), 0.5);
  return MIXES.map((mix) => {
    const ratios = turns[mix].map(ratioOf);
    const [median, lowest, highest] = [0.5, 0, 1].map((part) => percentile(ratios, part).toFixed(2));
    const speedOf = (side: 0 | 1): string => {
      const speeds = turns[mix].map((turn) => turn[side].perSecond);
      return grouped(percentile(speeds, 0.5));
    };
    const found = `${median} (${lowest} to ${highest}): ${speedOf(0)} / ${speedOf(1)}`;
    const what = `${mix}, ${clients} clients: operations a second / those of etcd`;
    return mix === "put" ? finding(what, found) : finding(what, found, "as for put", percentile(ratios, 0.5) >= least);
  });
}

/** Measures the time from a lock's release until the next holder has it. */
async function handOver(): Promise<Finding[]> {
  await using nodes = await prepare();
  await nodes.startAll();
  await using client = nodes.connect();
  await nodes.until(client, isLeader);
  const waits: number[] = [];
  let releasedAt = 0;
  const until = performance.now() + seconds * 1000;
  const contend = async (clerk: Clerk): Promise<void> => {
    while (performance.now() < until) {
      const lock = await clerk.lock("contended");
      if (releasedAt > 0) waits.push(performance.now() - releasedAt);
      await new Promise((resolve) => setTimeout(resolve, 1));
      releasedAt = performance.now();
      await lock.release();
    }
  };
  await Promise.all(Array.from({ length: 10 }, () => contend(client.makeClerk())));
  const [p50, p99] = [0.5, 0.99].map((part) => percentile(waits, part)) as [number, number];
  return [
    finding(`a lock with 10 contenders changes hands, median of ${waits.length}`, `${p50.toFixed(1)} ms`),
    finding("p99", `${p99.toFixed(1)} ms`, `a heartbeat: ${HEARTBEAT_MS} ms`, p99 <= HEARTBEAT_MS),
  ];
}

async function watches(): Promise<Finding[]> {
  await using nodes = await prepare();
  await nodes.startAll();
  return await measureWatches(nodes, seconds, Number(options.rounds));
}

const PARTS: Readonly<Record<string, () => Promise<Finding[]>>> = { etcd: besideEtcd, "hand-over": handOver, watches };

async function main(): Promise<void> {
  mkdirSync(options.dir, { recursive: true });
  for (const name of options.parts.split(",")) {
    const part = PARTS[name];
    if (part === undefined) throw new Error(`there is no part "${name}"; see --help`);
    const describeHost = watchHost();
    const findings = await part();
    console.log(`${name}: ${describeHost()}`);
    console.log(`${findingsTable(findings)}\n`);
  }
}

beginBenchmark(options, HELP);
await main();

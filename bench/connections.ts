/**
 * Measures what idle connections cost one node, on both of its ports and in etcd, and how writes fare beside them. See
 * --help.
 */
import { spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";

import { freePorts, LOOPBACK, until } from "../tools/launcher/index.js";
import { silentLogger } from "../transport/index.js";
import { beginBenchmark, chosen } from "./lib/command.js";
import { startEtcd } from "./lib/etcd/cluster.js";
import { GrpcClient } from "./lib/etcd/grpc-client.js";
import { grouped, markdownTable, percentile } from "./lib/figures.js";
import { cpuMsOf, Nodes, serving } from "./lib/nodes.js";
import { INSTALLED, loadPackage, loadRival } from "./lib/package.js";
import { residentOf } from "./lib/resident.js";

const SIDES = ["native", "port", "etcd"];
const CONNECTING_AT_ONCE = 100;
const WRITERS = 4;
const PUTS_PER_WRITER = 100;
const START_MS = 30_000;

const options = beginBenchmark({
  sides: [SIDES.join(), "kvraft's own clients; gRPC connections to its etcd port; the same to etcd, from the PATH"],
  clients: ["10000", "each has its own connection, and has made one put; ulimit -n must be a fifth higher"],
  "client-release": [undefined, "takes the native clients from a release, from 0.14.0 on"],
  settle: ["20", "seconds in which the connections become idle"],
  seconds: ["60", "the length of the measurement of CPU time"],
});

interface Client {
  put(): Promise<void>;
  close(): Promise<void> | void;
}

type Open = (onLost: () => void) => Client;

/** Returns the median and the 99th percentile of a put's latency. */
async function latencyOf(writers: readonly Client[]): Promise<string> {
  const times: number[] = [];
  const write = async (writer: Client): Promise<void> => {
    for (let i = 0; i < PUTS_PER_WRITER; i++) {
      const beganAtMs = performance.now();
      await writer.put();
      times.push(performance.now() - beganAtMs);
    }
  };
  await Promise.all(writers.map(write));
  return [0.5, 0.99].map((rank) => percentile(times, rank).toFixed(1)).join(" / ");
}

async function isServing(open: Open): Promise<boolean> {
  const client = open(() => {});
  try {
    await client.put();
    return true;
  } catch {
    return false;
  } finally {
    await client.close();
  }
}

async function measure(pid: number, open: Open): Promise<string[]> {
  await until(START_MS, "the server takes a put", () => isServing(open));
  let lost = 0;
  const openMany = (length: number): Client[] => Array.from({ length }, () => open(() => lost++));
  const count = Number(options.clients);
  const writers = openMany(WRITERS);
  const idle: Client[] = [];
  try {
    const latencyAlone = await latencyOf(writers);
    const bytesAlone = residentOf(pid);
    while (idle.length < count) {
      const batch = openMany(Math.min(CONNECTING_AT_ONCE, count - idle.length));
      idle.push(...batch);
      await Promise.all(batch.map((client) => client.put()));
    }
    await sleep(Number(options.settle) * 1000);
    const ms = Number(options.seconds) * 1000;
    const cpuBeforeMs = cpuMsOf([pid]) ?? NaN;
    await sleep(ms);
    const share = ((cpuMsOf([pid]) ?? NaN) - cpuBeforeMs) / ms;
    const bytes = residentOf(pid);
    return [
      `${grouped(Math.round(bytes / 2 ** 20))} MiB`,
      `${Math.round((bytes - bytesAlone) / count / 1024)} KiB`,
      `${(100 * share).toFixed(1)} %`,
      latencyAlone,
      await latencyOf(writers),
      String(lost),
    ];
  } finally {
    const all = [...writers, ...idle];
    while (all.length > 0) await Promise.all(all.splice(0, CONNECTING_AT_ONCE).map(async (client) => client.close()));
  }
}

async function rowOf(side: string): Promise<string[]> {
  const own = await loadPackage("kvraft", INSTALLED);
  const [etcdPort] = (await freePorts(1)) as [number];
  const url = `http://${LOOPBACK}:${etcdPort}`;
  const openGrpc: Open = (onLost) => new GrpcClient(url, onLost);
  await using nodes = await Nodes.prepare(own.script, options.dir, 1, serving({ etcdPort }));
  if (side === "etcd") {
    const etcd = startEtcd(nodes, 1, url);
    return ["etcd", ...(await measure(etcd.pid, openGrpc).finally(() => etcd.kill()))];
  }
  const { pid } = await nodes.start(1);
  if (side === "port") return ["kvraft, etcd port", ...(await measure(pid, openGrpc))];
  const release = options["client-release"];
  const { connect } = release === undefined ? own : await loadRival(release);
  const openNative: Open = (onLost) => {
    const warn = (_details: unknown, message?: string): void => {
      if (message === "the connection was lost") onLost();
    };
    const client = connect({ nodes: nodes.nodes, logger: { ...silentLogger, warn } });
    return { put: () => client.clerk.put("k", "v"), close: () => client.close() };
  };
  return ["kvraft, native port", ...(await measure(pid, openNative))];
}

const sides = chosen("sides", options.sides, SIDES);
if (sides.includes("etcd") && spawnSync("etcd", ["--version"]).status !== 0) {
  throw new Error("etcd is not on the PATH; install it with .ci/install-judges, or pass --sides native,port");
}
const rows = [
  ["server", "memory", "per connection", "share of a core", "put before, ms", "put beside them, ms", "lost"],
];
for (const side of sides) rows.push(await rowOf(side));
console.log(markdownTable(rows));

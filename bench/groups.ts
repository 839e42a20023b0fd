/**
 * Measures the throughput of a replicated log under the MyPaxos API (`PaxosNode` and `PaxosClient`), which passes
 * each committed item to a callback, and checks the order. One client with a large send buffer submits the integers
 * from 1 on, and then "end". Each of three nodes counts the integers that arrive out of order. The nodes are separate
 * processes on loopback, and this process is the client. See --help.
 */
import { once } from "node:events";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";

import { ENGINE_NAMES, type EngineName } from "../server/config/settings.js";
import { PaxosClient, PaxosNode, type PaxosConfig } from "kvraft/server";
import { beginBenchmark } from "./lib/command.js";
import { grouped, percentile } from "./lib/figures.js";
import { Nodes } from "./lib/nodes.js";

const GROUP = 1;
const IDS = [1, 2, 3];
/** All items must have arrived within this time. */
const END_MS = 600_000;

const NOTES = "The exit code is 1 if the order broke, or a node missed an item.";
const OPTIONS = {
  engine: [ENGINE_NAMES.join(), "which engines, one after the other"],
  items: ["100000", 'integers, before the "end"'],
  buffer: ["2000", "the client's send buffer"],
  memory: [false, "without persistence: no disk"],
  node: [undefined, "internal: runs a node with this configuration"],
  json: [false, "internal: the launcher passes it to every node"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);

/** A node's report after it has received "end". */
interface Seen {
  readonly id: number;
  readonly items: number;
  readonly orderBreaks: number;
}

/** Runs one node. This is the main function of a child process. */
async function runNode(config: PaxosConfig, engine: EngineName): Promise<void> {
  let items = 0;
  let last = 0;
  let orderBreaks = 0;
  const text = new TextDecoder();
  const callback = (bytes: Uint8Array): number => {
    const item = text.decode(bytes);
    if (item === "end") {
      process.send?.({ id: config.myid, items, orderBreaks } satisfies Seen);
      return items;
    }
    if (item === "warm up") return 0;
    items++;
    if (Number(item) !== last + 1) orderBreaks++;
    last = Number(item);
    return items;
  };
  await new PaxosNode(config, { engine, groups: { [GROUP]: callback } }).start();
  console.log(JSON.stringify({ type: "ready" }));
  process.once("disconnect", () => process.exit(0));
}

/** Submits all items at once. Returns the latency of each and the total time, in milliseconds. */
async function load(client: PaxosClient, count: number): Promise<{ waits: number[]; totalMs: number }> {
  const waits: number[] = [];
  const started = performance.now();
  const submit = async (n: number): Promise<void> => {
    const begun = performance.now();
    const answer = await client.submit(String(n), GROUP);
    waits.push(performance.now() - begun);
    if (answer !== n) throw new Error(`the answer to ${n} was ${String(answer)}: it was not the ${n}th item`);
  };
  const submitted = Array.from({ length: count }, (_, i) => submit(i + 1));
  const end = client.submit("end", GROUP);
  await Promise.all([client.flush(), ...submitted]);
  await end;
  return { waits, totalMs: performance.now() - started };
}

/** Returns whether every node saw every item in order. */
async function run(engine: EngineName): Promise<boolean> {
  const count = Number(options.items);
  await using nodes = await Nodes.prepare(fileURLToPath(import.meta.url), options.dir, IDS.length, (myid, cluster) => {
    const config: PaxosConfig = {
      nodes: cluster.nodes,
      myid,
      dataDir: cluster.directory,
      timeout: 1000,
      enableDataPersistence: !options.memory,
    };
    return ["--node", JSON.stringify(config), "--engine", engine];
  });
  await nodes.startAll();
  const signal = AbortSignal.timeout(END_MS);
  const ended = IDS.map((id) => once(nodes.process(id), "message", { signal }));
  const client = new PaxosClient({ nodes: nodes.nodes, sendBufferSize: Number(options.buffer) });
  await client.submit("warm up", GROUP);
  const { waits, totalMs } = await load(client, count);
  await client.close();
  const seen = (await Promise.all(ended)).map(([message]) => message as Seen);
  const at = (part: number): string => percentile(waits, part).toFixed(1);
  const perSecond = grouped((count / totalMs) * 1000);
  const breaks = seen.map(({ orderBreaks }) => orderBreaks);
  console.log(
    `${engine.padEnd(6)} ${perSecond} items/s  p50 ${at(0.5)} ms  p99 ${at(0.99)} ms  ` +
      `order breaks on the nodes: ${breaks.join(" ")}`,
  );
  return seen.every(({ items, orderBreaks }) => items === count && orderBreaks === 0);
}

async function main(): Promise<void> {
  console.log(
    `${options.items} integers and "end", send buffer ${options.buffer}, ${options.memory ? "in memory" : "synced disks"}; ` +
      `three node processes and the load on ${availableParallelism()} cores, node ${process.version}. ` +
      `All are submitted at once: a latency counts the wait for those before.`,
  );
  for (const engine of options.engine.split(",") as EngineName[]) if (!(await run(engine))) process.exitCode = 1;
}

if (options.node === undefined) {
  await main();
} else {
  await runNode(JSON.parse(options.node) as PaxosConfig, options.engine as EngineName);
}

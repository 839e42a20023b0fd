/**
 * Shows whether the cost of an operation depends on how much else the store holds. Each load runs on three real nodes
 * at a usual size and at ten times that. The tables give the CPU time per operation, the longest pause, and the speed
 * of mass expiry. The part `streams` shows whether the largest transactions disturb a cluster. See --help.
 */
import { setTimeout as sleep } from "node:timers/promises";

import { ENGINE_NAMES } from "../server/config/settings.js";
import { beginBenchmark, chosen } from "./lib/command.js";
import { grouped, markdownTable, rateOf } from "./lib/figures.js";
import { SMALL_VALUE } from "./lib/fill.js";
import { ask } from "./lib/goals.js";
import { streamLargest } from "./lib/large-transactions.js";
import { Meter, type Cost } from "./lib/meter.js";
import { PROBE, serving, startNodes } from "./lib/nodes.js";
import { SCALE_LOADS, type LoadContext, type ScaleLoad } from "./lib/scale-loads.js";
import { watchHost } from "./lib/sides.js";

const CLERKS = 64;
const GROWTH = 10;
const MIN_SIZE = 10;
const MAX_RATIO = 1.5;
const MAX_PAUSE_MS = 50;
/** A stream outlasts the default TTL of a lock three times. */
const STREAM_MS = 30_000;
const PARTS = [...Object.keys(SCALE_LOADS), "streams"];

const options = beginBenchmark({
  parts: [PARTS.join(), "which loads; ttl includes mass expiry, and streams commits the largest transactions"],
  engine: ["raft", "or paxos"],
  scale: ["1", "multiplies all sizes, and the length of a stream; a transaction takes at most 1"],
  seconds: ["1", "measured for each steady load, after a quarter of that to warm up"],
  "warm-up": ["5", "seconds of single calls before each part, and at least as long of the part itself"],
  timeout: ["240", "seconds after which a part fails"],
});

function positive(name: "scale" | "seconds" | "warm-up" | "timeout"): number {
  const value = Number(options[name]);
  if (value > 0 && Number.isFinite(value)) return value;
  throw new Error(`--${name} must be a positive number, got "${options[name]}"`);
}

const costRows = [["size", "operation", "nodes, CPU µs", "ratio", "client, CPU µs", "ratio", "longest pause, ms"]];
const expiryRows = [
  ["keys due together", "keys a second", "elections", "puts of another client", "its longest call, ms"],
];
const streamRows = [["a stream of transactions with", "commits", "elections", "locks lost", "longest pause, ms"]];
const misses: string[] = [];

async function measure(load: ScaleLoad, engine: (typeof ENGINE_NAMES)[number]): Promise<void> {
  const usual = Math.max(MIN_SIZE, Math.round(load.usualSize * positive("scale")));
  const ms = positive("seconds") * 1000;
  const settings = serving({ ...load.settings, engine });
  await using nodes = await startNodes(options.dir, settings, ["--import", PROBE]);
  await using client = nodes.connect();
  const clerks = Array.from({ length: CLERKS }, () => client.makeClerk());
  const timeout = sleep(positive("timeout") * 1000, undefined, { ref: false }).then(() => {
    throw new Error(`no result after ${options.timeout} s; lower --scale or raise --timeout`);
  });
  const run = async (size: number, isWarmUp = false): Promise<ReadonlyMap<string, Cost>> => {
    const meter = new Meter(nodes, isWarmUp ? ms / 2 : ms);
    const onExpiry: LoadContext["onExpiry"] = ({ perSecond, elections, puts, maxMs }) => {
      if (!isWarmUp) expiryRows.push([size, perSecond, elections, puts, maxMs].map(grouped));
    };
    await Promise.race([load.run({ nodes, client, clerks, meter, onExpiry }, size), timeout]);
    return meter.costs;
  };
  // Without a warm-up V8 would compile during the usual size, and the ratios would look better than they are. V8
  // optimizes the code for a message only after thousands of messages. A single caller sends the most, because its
  // calls are not batched.
  const warmUpMs = positive("warm-up") * 1000;
  await rateOf(1, warmUpMs, () => client.clerk.put("warm-up", SMALL_VALUE).then(() => client.clerk.get("warm-up")));
  const until = performance.now() + warmUpMs;
  do await run(usual, true);
  while (performance.now() < until);
  // Reading each node's longest pause resets it, which discards the pauses of the warm-up.
  await Promise.all(nodes.ids.map((id) => ask(nodes, id, "pause")));
  addRows(load, usual, await run(usual), await run(usual * GROWTH));
}

async function stream(engine: (typeof ENGINE_NAMES)[number]): Promise<void> {
  await using nodes = await startNodes(options.dir, serving({ engine }), ["--import", PROBE]);
  await using client = nodes.connect();
  for await (const result of streamLargest(nodes, client, STREAM_MS * positive("scale"))) {
    const { name, commits, elections, lostLocks, pauseMs } = result;
    streamRows.push([name, ...[commits, elections, lostLocks, pauseMs].map(grouped)]);
    if (elections + lostLocks > 0) misses.push(`${name}: a stream caused an election, or ended a lock`);
  }
}

function addRows(
  { unit, maxRatio = MAX_RATIO }: ScaleLoad,
  size: number,
  usual: ReadonlyMap<string, Cost>,
  large: ReadonlyMap<string, Cost>,
): void {
  let label = `${grouped(size)} / ${grouped(size * GROWTH)} ${unit}`;
  const micros = (value: number): string => (value < 10 ? value.toFixed(value < 1 ? 2 : 1) : grouped(value));
  for (const [operation, before] of usual) {
    const after = large.get(operation) as Cost;
    const fields = ["nodeMicros", "clientMicros"] as const;
    const cells = fields.flatMap((field) => [
      `${micros(before[field])} / ${micros(after[field])}`,
      (after[field] / before[field]).toFixed(2),
    ]);
    costRows.push([label, operation, ...cells, `${grouped(before.pauseMs)} / ${grouped(after.pauseMs)}`]);
    label = "";
    const isCostly = fields.some((field) => after[field] > maxRatio * before[field]);
    if (isCostly) misses.push(`${unit}, ${operation}: a ratio is above ${maxRatio}`);
    if (Math.max(before.pauseMs, after.pauseMs) > MAX_PAUSE_MS) {
      misses.push(`${unit}, ${operation}: a pause is above ${MAX_PAUSE_MS} ms`);
    }
  }
}

async function main(): Promise<void> {
  const engine = ENGINE_NAMES.find((name) => name === options.engine);
  if (engine === undefined) throw new Error(`there is no engine "${options.engine}"; see --help`);
  const names = chosen("parts", options.parts, PARTS);
  for (const name of ["scale", "seconds", "warm-up", "timeout"] as const) positive(name);
  const describeHost = watchHost();
  for (const name of names) {
    const begun = performance.now();
    // If one part fails, the others still report their figures.
    const part = name === "streams" ? stream(engine) : measure(SCALE_LOADS[name] as ScaleLoad, engine);
    await part.catch((error: unknown) => {
      misses.push(`${name} failed: ${String(error)}`);
      process.exitCode = 1;
    });
    console.error(`${name}: ${grouped((performance.now() - begun) / 1000)} s`);
  }
  for (const rows of [costRows, expiryRows, streamRows]) if (rows.length > 1) console.log(`${markdownTable(rows)}\n`);
  console.log([...misses, `${engine}; ${describeHost()}`].join("\n"));
}

await main();
// The calls of a part that has failed may still be waiting.
process.exit();

/**
 * Measures the cost of two background checks on a large store: scrubbing each node's files, and comparing the replicas.
 * Three `kvraft serve` processes with synced disks on loopback are restarted with both off and with both running all
 * the time, in alternating pairs. See --help.
 */
import { setTimeout as sleep } from "node:timers/promises";

import type { KvClient } from "../server/index.js";
import { beginBenchmark } from "./lib/command.js";
import { median, rateOf } from "./lib/figures.js";
import { ask, finding, findingsTable, MB, storeOf, type Finding } from "./lib/goals.js";
import { PROBE, serving, startNodes, type Nodes } from "./lib/nodes.js";
import { describeLoad } from "./lib/sides.js";
import { fillState, keyOf, runSteadyLoad } from "./lib/stress/steady-load.js";

const VALUE_BYTES = 4000;
const STEADY_PUTS_PER_SECOND = 200;
const CALLERS = 64;
/**
 * The interval between two rounds of the checks. A round over the large state takes minutes, so they run nearly all the
 * time.
 */
const SHORT_INTERVAL_MS = 3000;
const SETTLE_MS = 8000;
/** The goal for the checks' share of a core, and for the share of the throughput that they cost. */
const MAX_COST = 0.03;
const MAX_PAUSE_MS = 50;

const options = beginBenchmark({
  megabytes: ["1000", "the size of the store"],
  pairs: ["3", "how often to measure with and without"],
  seconds: ["10", "the length of each measurement"],
});
const bytes = Number(options.megabytes) * MB;
const seconds = Number(options.seconds);
const plan = { keys: Math.ceil(bytes / VALUE_BYTES), valueBytes: VALUE_BYTES };

interface Phase {
  /** The fraction of a core that one idle node uses, with all its threads. */
  readonly idleShare: number;
  /** The longest uninterrupted work of any node under a light load. */
  readonly pauseMs: number;
  readonly putsPerSecond: number;
}

async function measurePhase(nodes: Nodes, client: KvClient): Promise<Phase> {
  const readAll = <Q extends "cpu" | "pause">(what: Q) => Promise.all(nodes.ids.map((id) => ask(nodes, id, what)));
  const before = await readAll("cpu");
  await sleep(seconds * 1000);
  const spentMicros = (await readAll("cpu")).map((micros, i) => micros - (before[i] as number));
  await readAll("pause");
  await runSteadyLoad([client.clerk], { ...plan, seconds, putsPerSecond: STEADY_PUTS_PER_SECOND });
  const pauses = await readAll("pause");
  const value = "x".repeat(VALUE_BYTES);
  let puts = 0;
  const put = (): Promise<void> => client.clerk.put(keyOf((++puts * 7_368_787) % plan.keys), value);
  const { perSecond: putsPerSecond } = await rateOf(CALLERS, seconds * 1000, put);
  const idleShare = median(spentMicros) / (seconds * 1e6);
  return { idleShare, pauseMs: Math.max(...pauses.map(({ ownMs }) => ownMs)), putsPerSecond };
}

async function measure(): Promise<Finding[]> {
  // 0 turns the checks off.
  let verifyInterval = 0;
  const flags = ["--max-old-space-size=4096", "--import", PROBE];
  const argumentsOf: ReturnType<typeof serving> = (...args) =>
    serving({ maxStateBytes: 2 * bytes, verifyInterval })(...args);
  await using nodes = await startNodes(options.dir, argumentsOf, flags);
  await using client = nodes.connect();
  await fillState([client.clerk], plan);
  // This shortens the logs, so that no phase has to take a snapshot.
  await Promise.all(nodes.ids.map((id) => client.snapshot(id, { timeoutMs: 600_000 })));
  const restarted = async (intervalMs: number): Promise<Phase> => {
    await nodes.terminate(...nodes.ids);
    verifyInterval = intervalMs;
    await nodes.startAll();
    for (const id of nodes.ids) {
      await nodes.until(client, (each) => each.id === id && storeOf(each).isCaughtUp);
    }
    await sleep(SETTLE_MS);
    return measurePhase(nodes, client);
  };
  const pairs: (readonly [off: Phase, on: Phase])[] = [];
  while (pairs.length < Number(options.pairs)) pairs.push([await restarted(0), await restarted(SHORT_INTERVAL_MS)]);
  const begun = performance.now();
  const { isIntact } = await client.verify();
  return [
    ...findingsOf(pairs),
    finding("kvraft verify", `${((performance.now() - begun) / 1000).toFixed(0)} s`, "intact", isIntact),
  ];
}

function findingsOf(pairs: readonly (readonly [off: Phase, on: Phase])[]): Finding[] {
  const spread = (values: readonly number[], text: (value: number) => string): string =>
    `${text(median(values))} (${text(Math.min(...values))} to ${text(Math.max(...values))})`;
  const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
  const shares = pairs.map(([off, on]) => on.idleShare - off.idleShare);
  const losses = pairs.map(([off, on]) => 1 - on.putsPerSecond / off.putsPerSecond);
  const [without, withBoth] = [0, 1].map((side) => Math.max(...pairs.map((pair) => pair[side]?.pauseMs ?? 0)));
  const goal = `under ${percent(MAX_COST)}`;
  return [
    finding("CPU time of a node, as a share of one core", spread(shares, percent), goal, median(shares) < MAX_COST),
    finding("put throughput lost", spread(losses, percent), goal, median(losses) < MAX_COST),
    finding("longest pause with both off", `${without?.toFixed(0)} ms`),
    finding(
      "with both running",
      `${withBoth?.toFixed(0)} ms`,
      `at most ${MAX_PAUSE_MS} ms`,
      (withBoth ?? 0) <= MAX_PAUSE_MS,
    ),
  ];
}

const findings = await measure();
console.log(describeLoad());
console.log(findingsTable(findings));

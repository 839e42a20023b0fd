// The part "snapshots" of the benchmark `stress`: how much the snapshots of a large state delay writes.

import type { Clerk } from "../../../kvraft/index.js";
import type { KvClient } from "../../../server/index.js";
import { ask, countElections, finding, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";
import type { Pause } from "../probe.js";
import { fillState, runSteadyLoad, type SteadyFigures } from "./steady-load.js";

const CLERKS = 64;
const VALUE_BYTES = 1000;
const PUTS_PER_SECOND = 4000;
const WARM_UP_SECONDS = 3;
/**
 * All nodes are told to take a snapshot at these fractions of the measured time. Otherwise they would take only one in
 * 50 s.
 */
const SNAPSHOTS_AT = [0.1, 0.4, 0.7];
const FEW_KEYS = 1000;
const MANY_KEYS = 200_000;
const LIMIT_MS = 120_000;

interface Phase extends SteadyFigures {
  readonly elections: number;
  /** The longest pause of each node, in order of id. */
  readonly pauses: readonly Pause[];
  readonly snapshotMs: number;
  /** The CPU time of all nodes per put, or null on a system without /proc. */
  readonly cpuMicros: number | null;
}

/** Runs the same load on a small state and on one of 200 MB, while all nodes take snapshots. */
export async function measureSnapshots(nodes: Nodes, seconds: number): Promise<Finding[]> {
  await nodes.startAll();
  await using client = nodes.connect();
  await nodes.until(client, isLeader);
  const clerks = Array.from({ length: CLERKS }, () => client.makeClerk());
  const few = await measurePhase(nodes, client, clerks, FEW_KEYS, seconds);
  const many = await measurePhase(nodes, client, clerks, MANY_KEYS, seconds);
  const [small, large] = [few, many].map(({ pauses }) => pauses.map(({ ownMs }) => ownMs)) as [number[], number[]];
  const isShort = large.every((each, i) => each <= (small[i] as number) + 50);
  const ms = (values: readonly number[]): string => `${values.map((each) => each.toFixed(0)).join(", ")} ms`;
  return [
    finding("longest pause of each node, 1 MB of state", ms(small)),
    finding("the same, 200 MB", ms(large), "at most 50 ms longer", isShort),
    finding("with the time without a core, 1 MB", ms(few.pauses.map((pause) => pause.ms))),
    finding("the same, 200 MB", ms(many.pauses.map((pause) => pause.ms))),
    finding("elections, 200 MB", `${many.elections}`, "0", many.elections === 0),
    finding("p50, p99, longest put, 1 MB", ms([few.p50Ms, few.p99Ms, few.maxMs])),
    finding(
      "the same, 200 MB",
      ms([many.p50Ms, many.p99Ms, many.maxMs]),
      "p99 at most twice",
      many.p99Ms <= 2 * few.p99Ms,
    ),
    finding("CPU time of all nodes for a put, 1 MB and 200 MB", `${cpu(few)}, ${cpu(many)}`),
    finding("puts that failed", `${many.failed} of ${many.puts}`, "0", many.failed === 0),
    finding("longest snapshot, 200 MB", `${(many.snapshotMs / 1000).toFixed(1)} s`),
  ];
}

const cpu = ({ cpuMicros }: Phase): string => (cpuMicros === null ? "-" : `${cpuMicros.toFixed(0)} µs`);

async function measurePhase(
  nodes: Nodes,
  client: KvClient,
  clerks: readonly Clerk[],
  keys: number,
  seconds: number,
): Promise<Phase> {
  const plan = { putsPerSecond: PUTS_PER_SECOND, seconds, keys, valueBytes: VALUE_BYTES };
  await fillState(clerks, plan);
  await runSteadyLoad(clerks, { ...plan, seconds: WARM_UP_SECONDS });
  await Promise.all(nodes.ids.map((id) => ask(nodes, id, "pause")));
  let snapshotMs = 0;
  const takeSnapshot = async (part: number): Promise<void> => {
    await new Promise((resolve) => setTimeout(resolve, part * seconds * 1000));
    const begun = performance.now();
    await Promise.all(nodes.ids.map((id) => client.snapshot(id, { timeoutMs: LIMIT_MS })));
    snapshotMs = Math.max(snapshotMs, performance.now() - begun);
  };
  const cpuBefore = nodes.cpuMs();
  const { result, elections } = await countElections(nodes, client, async () => {
    const [figures] = await Promise.all([runSteadyLoad(clerks, plan), ...SNAPSHOTS_AT.map(takeSnapshot)]);
    return figures;
  });
  const cpuMs = nodes.cpuMs()?.reduce((sum, ms, i) => sum + ms - (cpuBefore as number[])[i]!, 0) ?? null;
  const cpuMicros = cpuMs && (cpuMs * 1000) / result.puts;
  const pauses = await Promise.all(nodes.ids.map((id) => ask(nodes, id, "pause")));
  return { ...result, elections, snapshotMs, cpuMicros, pauses };
}

// Checks one seed of the sweep: generates its plan for the chosen mode, runs it, and optionally repeats it to check
// determinism. A bare server is a `KVServer` alone, without a node's transport and admission.

import type { FleetPlan } from "../fleet/index.js";
import {
  dnsDelayMs,
  forwardingMs,
  generateDns,
  generateHeaps,
  generatePlan,
  generateShardedPlan,
  runPlan,
  withClocks,
  withProxies,
  withShardedScaleLoad,
  withSlowness,
} from "../index.js";
import type { EngineName, MakeProgram, Outcome, Plan } from "../index.js";

/**
 * The systems that a sweep can run instead of bare servers: whole nodes, sharded stores, or fleets. Each is a flag of
 * `kvraft sweep`. The plans of fleets have a type of their own, so `planOf` does not apply to them.
 */
export const SWEEP_MODES = ["nodes", "shards", "fleet"] as const;
export type SweepMode = (typeof SWEEP_MODES)[number];

/** Selects which plans are generated from seeds. At most one mode is true. */
export interface PlanKind extends Readonly<Partial<Record<SweepMode, boolean | undefined>>> {
  readonly engine: EngineName;
}

/** Minimum disk bandwidth. A node considers its disk hung if one write takes longer than an election timeout. */
const LEAST_BYTES_PER_MS = 4 << 10;

/** A client notices a cut link after two pings, and may just have begun an attempt that waits as long again. */
const NOTICE_CUT_MS = 4000;

export function planOf(seed: number, planKind: PlanKind): Plan {
  return withSlowness(fastPlanOf(seed, planKind));
}

function fastPlanOf(seed: number, { engine, nodes, shards }: PlanKind): Plan {
  if (shards) return withShardedScaleLoad(generateShardedPlan(seed, engine));
  const drawn = generatePlan(seed, engine);
  if (!nodes) return drawn;
  // A whole node serves etcd's API only on real sockets.
  const plan = drawn.etcdLoad === undefined ? drawn : generatePlan(seed, engine, "general");
  const { bytesPerMs } = plan.disk;
  // An unlimited bandwidth stays unset, because JSON has no Infinity.
  const disk =
    bytesPerMs === undefined ? plan.disk : { ...plan.disk, bytesPerMs: Math.max(bytesPerMs, LEAST_BYTES_PER_MS) };
  // Nodes rely on TCP, which never loses data silently.
  const onNodes = withClocks({
    ...plan,
    ...generateHeaps(seed),
    ...(plan.kv.maxRaftState < 0 && seed % 3 > 0 && { earlySnapshots: true }),
    nodes,
    disk,
    raft: { ...plan.raft, lossyNetwork: false },
  });
  return withProxies(withDns(seed % 2 === 0 ? withHiddenLeader(onNodes) : onNodes));
}

/** Adds the seed's DNS, and the time that its lookups may take, unless the plan measures latency or load. */
function withDns(plan: Plan): Plan {
  // Every plan may have the first three limits. Any other one means that the plan measures latency or load.
  const { livenessMs, eventsPerSecond, firstAnswerMs, ...measured } = plan.limits;
  const dns = generateDns(plan.seed, { withinMs: plan.chaosMs, deadNameMs: 10_000, mayStaySlow: true });
  if (dns === undefined || Object.keys(measured).length > 0) return plan;
  const delayMs = dnsDelayMs(dns, plan.servers);
  const first = firstAnswerMs === undefined ? {} : { firstAnswerMs: firstAnswerMs + delayMs };
  // A client that is renewed is a new process, which knows no addresses.
  const renewals = plan.clients.map(({ operations }) => operations.filter(({ kind }) => kind === "renew").length);
  const allDelaysMs = delayMs * (1 + Math.max(0, ...renewals));
  return { ...plan, dns, limits: { livenessMs: livenessMs + allDelaysMs, eventsPerSecond, ...first } };
}

/** Cuts the clients off from the leader, unless the plan measures latency or load, or has no other node to forward. */
function withHiddenLeader(plan: Plan): Plan {
  const { livenessMs, eventsPerSecond, firstAnswerMs, ...measured } = plan.limits;
  // If the members change, only the run knows how many are left.
  const isAlone = plan.members === undefined && plan.core.servers.length < 2;
  if (Object.keys(measured).length > 0 || isAlone) return plan;
  const first = firstAnswerMs === undefined ? {} : { firstAnswerMs: firstAnswerMs + NOTICE_CUT_MS };
  const limits = { livenessMs: livenessMs + forwardingMs(plan), eventsPerSecond, ...first };
  return { ...plan, hidesLeader: true, limits };
}

/** What `runPlan` needs for this plan. Whole nodes are loaded only where they run. */
export async function programOf({ nodes }: Plan): Promise<MakeProgram | undefined> {
  return nodes === true ? (await import("../nodes/index.js")).nodeProgram : undefined;
}

/** Selects the plans, and how they are checked. */
export interface CheckOptions extends PlanKind {
  /** Runs each plan twice, the second time unobserved, and compares the hashes. */
  readonly checkDeterminism: boolean;
}

/** The work assigned to a worker thread. */
export interface Assignment extends CheckOptions {
  readonly seeds: readonly number[];
}

/** The invariant that a nondeterministic run violates. */
export const DETERMINISM = "equal plans, equal runs";

export async function checkSeed(seed: number, options: CheckOptions): Promise<Outcome> {
  if (!options.fleet) return checkPlanRun(planOf(seed, options), options);
  const { generateFleetPlan } = await import("../fleet/index.js");
  return checkFleetRun(generateFleetPlan(seed, options.engine), options);
}

type Checks = Pick<CheckOptions, "checkDeterminism">;

export async function checkPlanRun(plan: Plan, checks: Checks): Promise<Outcome> {
  const program = await programOf(plan);
  return compared(await runPlan(plan, { program }), checks, () => runPlan(plan, { program, oracles: false }));
}

/**
 * Runs a fleet's plan. The determinism check repeats it with logging on, as `--replay` does, to show that logging
 * changes nothing.
 */
export async function checkFleetRun(plan: FleetPlan, checks: Checks): Promise<Outcome> {
  const { runFleet } = await import("../fleet/index.js");
  return compared(await runFleet(plan), checks, () => runFleet(plan, { onLine: () => {} }));
}

async function compared(
  outcome: Outcome,
  { checkDeterminism }: Checks,
  repeat: () => Promise<Outcome>,
): Promise<Outcome> {
  // A run ends at its first violation. Without oracles it would continue, so the hashes would not be comparable.
  if (!checkDeterminism || outcome.violation !== null) return outcome;
  const again = await repeat();
  if (again.hash === outcome.hash && again.events === outcome.events) return outcome;
  const message = `${outcome.events} events with hash ${outcome.hash}, then ${again.events} with ${again.hash}`;
  const violation = { rule: DETERMINISM, message, atMs: outcome.simulatedMs, seq: outcome.events };
  return { ...outcome, ok: false, violation };
}

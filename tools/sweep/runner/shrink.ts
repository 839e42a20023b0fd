// Minimizes a failing plan, so that a person can read the failure.

import { runPlan, withoutDns, withoutHeaps, withoutProxies, type MemberChange, type Plan } from "../index.js";
import { programOf } from "./judge.js";
import { SCALE_LISTS, scaleSizeOf, SMALLER_LOADS } from "./shrink-scale.js";
import { Shrinker, type ShrinkerOptions, type Shrunk } from "./shrinker.js";

/** By default, `run` is `runPlan`, and `maxRuns` is 3000. */
export type ShrinkOptions = Partial<Omit<ShrinkerOptions<Plan>, "seeds">>;

const DEFAULT_MAX_RUNS = 3000;
const SEEDS = 3;

/**
 * Shrinks a failing plan by delta debugging: removes faults, clients and operations, and simplifies
 * the rest, as long as the same invariant is violated. Each part of a plan has its own random stream, so removing one
 * leaves the others unchanged.
 * @returns null if `plan` violates no invariant.
 */
export async function shrinkPlan(plan: Plan, options: ShrinkOptions = {}): Promise<Shrunk | null> {
  const program = await programOf(plan);
  const run = options.run ?? ((smaller) => runPlan(smaller, { program }));
  const outcome = await run(plan);
  if (outcome.violation === null) return null;

  const maxRuns = options.maxRuns ?? DEFAULT_MAX_RUNS;
  const shrinker = new Shrinker(plan, outcome, { ...options, run, seeds: SEEDS, maxRuns });
  for (let before = -1; before !== sizeOf(shrinker.plan) && !shrinker.isOver;) {
    before = sizeOf(shrinker.plan);
    await shorten(shrinker);
    await shrinker.reduce(shrinker.plan.faults, (faults) => ({ ...shrinker.plan, faults }));
    await shrinker.reduce(changesOf(shrinker.plan), (changes) => withChanges(shrinker.plan, changes));
    await shrinker.reduce(operationsOf(shrinker.plan), (operations) => withOperations(shrinker.plan, operations));
    for (const list of SCALE_LISTS) {
      const found = list(shrinker.plan);
      if (found !== undefined) await shrinker.reduce(found.items, (items) => found.with(shrinker.plan, items));
    }
    // Each reduction is repeated until it no longer applies, or the failure disappears.
    for (const smaller of SMALLER_LOADS) while (await shrinker.tryPlan(smaller(shrinker.plan)));
    for (const plainer of PLAINER) await shrinker.tryPlan(plainer(shrinker.plan));
  }
  return shrinker.result;
}

/** Faults and operations that come after the violation have no part in it. */
async function shorten(shrinker: Shrinker<Plan>): Promise<void> {
  const { atMs } = shrinker.outcome.violation as { atMs: number };
  const faults = shrinker.plan.faults.filter((fault) => fault.atMs <= atMs);
  if (faults.length < shrinker.plan.faults.length) await shrinker.tryPlan({ ...shrinker.plan, faults });
  if (atMs < shrinker.plan.chaosMs) await shrinker.tryPlan({ ...shrinker.plan, chaosMs: Math.max(1, Math.ceil(atMs)) });
}

type Place = readonly [client: number, operation: number];

function operationsOf(plan: Plan): Place[] {
  return plan.clients.flatMap(({ operations }, client) => operations.map((_, i): Place => [client, i]));
}

/** Clients keep their numbers, and with them their random streams. */
function withOperations(plan: Plan, places: readonly Place[]): Plan {
  const clients = plan.clients.map((one, client) => {
    const kept = new Set(places.filter(([owner]) => owner === client).map(([, i]) => i));
    return { ...one, operations: one.operations.filter((_, i) => kept.has(i)) };
  });
  return { ...plan, clients };
}

const changesOf = ({ members }: Plan): readonly MemberChange[] => members?.changes ?? [];

function withChanges(plan: Plan, changes: readonly MemberChange[]): Plan {
  return plan.members === undefined ? plan : { ...plan, members: { ...plan.members, changes } };
}

function sizeOf(plan: Plan): number {
  return (
    plan.faults.length + changesOf(plan).length + operationsOf(plan).length + scaleSizeOf(plan) + plan.chaosMs / 1e6
  );
}

/** Each function returns a simpler plan, or null if its simplification does not apply. */
const PLAINER: readonly ((plan: Plan) => Plan | null)[] = [
  withoutDns,
  withoutHeaps,
  withoutProxies,
  (plan) => {
    const { network } = plan;
    if (network.loss + network.slow + network.duplicate === 0) return null;
    return { ...plan, network: { ...network, loss: 0, slow: 0, duplicate: 0 } };
  },
  (plan) => {
    const { members } = plan;
    return members?.lagMs === undefined
      ? null
      : { ...plan, members: { first: members.first, changes: members.changes } };
  },
  (plan) => (plan.disk.slowRate === 0 ? null : { ...plan, disk: { ...plan.disk, slowRate: 0 } }),
  (plan) => (plan.kv.maxRaftState < 0 ? null : { ...plan, kv: { ...plan.kv, maxRaftState: -1 } }),
  (plan) => {
    const isPlain = plan.clients.every((client) =>
      client.operations.every((op) => op.timeoutMs === 0 && !op.pipelined),
    );
    if (isPlain) return null;
    const clients = plan.clients.map((client) => ({
      ...client,
      operations: client.operations.map((op) => ({ ...op, timeoutMs: 0, byAbort: false, pipelined: false })),
    }));
    return { ...plan, clients };
  },
];

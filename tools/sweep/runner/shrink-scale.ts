// Tells shrink.ts how to reduce the optional parts of a failing plan: its scale loads (bulk workloads, see
// plan/scale.ts), its clock faults and its sharded part.

import type { Plan } from "../index.js";

type LoadName = "expiryLoad" | "queueLoad" | "watchLoad" | "jobLoad" | "popularLoad" | "etcdLoad" | "clocks";

/** A list in a scale load from which items can be removed. */
interface ScaleList {
  readonly items: readonly unknown[];
  /** Returns the plan with only some of the items. */
  with(plan: Plan, items: readonly unknown[]): Plan;
}

function listIn<L extends LoadName | "shards">(
  load: L,
  field: keyof NonNullable<Plan[L]>,
): (plan: Plan) => ScaleList | undefined {
  return (plan) => {
    const found = plan[load];
    if (found === undefined) return undefined;
    return {
      items: (found as NonNullable<Plan[L]>)[field] as readonly unknown[],
      with: (latest, items) => ({ ...latest, [load]: { ...found, [field]: items } }),
    };
  };
}

type Shards = NonNullable<Plan["shards"]>;

function shardList(
  itemsOf: (shards: Shards) => readonly unknown[],
  keep: (shards: Shards, kept: readonly unknown[]) => Shards,
): (plan: Plan) => ScaleList | undefined {
  return ({ shards }) =>
    shards && { items: itemsOf(shards), with: (latest, kept) => ({ ...latest, shards: keep(shards, kept) }) };
}

/** Treats the faults of all movers, or of all groups, as one list. */
function faultsOf(field: "movers" | "groups"): (plan: Plan) => ScaleList | undefined {
  return shardList(
    (shards) => shards[field].flatMap(({ faults }): readonly unknown[] => faults),
    (shards, kept) => ({
      ...shards,
      [field]: shards[field].map((one) => ({ ...one, faults: one.faults.filter((fault) => kept.includes(fault)) })),
    }),
  );
}

/** Each finds its list in a plan, or returns undefined if the plan lacks that load. */
export const SCALE_LISTS = [
  listIn("expiryLoad", "bursts"),
  listIn("queueLoad", "waiters"),
  listIn("watchLoad", "watches"),
  listIn("watchLoad", "writes"),
  listIn("jobLoad", "clockErrors"),
  listIn("popularLoad", "calls"),
  listIn("etcdLoad", "watches"),
  listIn("etcdLoad", "calls"),
  listIn("clocks", "faults"),
  listIn("clocks", "checks"),
  listIn("shards", "strikes"),
  listIn("shards", "scans"),
  listIn("shards", "changes"),
  // A sharded store needs one mover (the process that moves shards), so the first one stays.
  shardList(
    ({ movers }) => movers.slice(1),
    (shards, kept) => ({ ...shards, movers: shards.movers.filter((mover, i) => i === 0 || kept.includes(mover)) }),
  ),
  faultsOf("movers"),
  faultsOf("groups"),
];

function without(load: LoadName): (plan: Plan) => Plan | null {
  return ({ [load]: found, ...rest }) => (found === undefined ? null : rest);
}

/** Returns the bursts with half of their writes, or null if each has only one. */
function halved<T extends { readonly count: number }>(bursts: readonly T[] = []): T[] | null {
  if (bursts.every(({ count }) => count === 1)) return null;
  return bursts.map((burst) => ({ ...burst, count: Math.ceil(burst.count / 2) }));
}

/** Each returns a plan with a smaller scale load, or null if it has nothing left to remove. */
export const SMALLER_LOADS: readonly ((plan: Plan) => Plan | null)[] = [
  without("expiryLoad"),
  without("queueLoad"),
  without("watchLoad"),
  without("jobLoad"),
  without("popularLoad"),
  without("etcdLoad"),
  without("clocks"),
  ({ workers, ...rest }) => (workers === undefined || rest.shards === undefined ? null : rest),
  ({ watchers, ...rest }) => (watchers === undefined || rest.shards === undefined ? null : rest),
  (plan) => {
    const { expiryLoad } = plan;
    if (expiryLoad?.leaderMs === undefined && expiryLoad?.downtime === undefined) return null;
    return { ...plan, expiryLoad: { bursts: expiryLoad.bursts } };
  },
  (plan) => {
    const bursts = halved(plan.expiryLoad?.bursts);
    return bursts && { ...plan, expiryLoad: { ...plan.expiryLoad, bursts } };
  },
  (plan) => {
    const { watches = [], writes: all } = plan.watchLoad ?? {};
    const writes = halved(all);
    return writes && { ...plan, watchLoad: { watches, writes } };
  },
];

/** Returns the number of items in all lists of the plan's scale loads. */
export function scaleSizeOf(plan: Plan): number {
  return SCALE_LISTS.reduce((size, list) => size + (list(plan)?.items.length ?? 0), 0);
}

// The format of a fleet's plan. It lists the stores, their programs, and the operator's steps with their faults.

import {
  requiredFields,
  boolean,
  integer,
  InvalidArgumentError,
  listOf,
  nonEmpty,
  oneOf,
} from "../../../runtime/index.js";
import {
  clockPlan,
  describeClocks,
  describeDns,
  describeHeaps,
  diskPlan,
  dnsPlan,
  ENGINE_NAMES,
  faultPlan,
  FAULT_KINDS,
  heapsPlan,
  ms,
  networkPlan,
  type Of,
} from "../index.js";
import { STEP_KINDS } from "./features.js";

/** The servers in a step's faults are numbered below this. The run maps them to the machines that the step concerns. */
export const FAULT_SERVERS = 4;

/**
 * The kinds of fault that a step can have. `lost` (lost files) is a step of its own here, and `hook` and `stepDown`
 * need access to the consensus engine.
 */
export const FLEET_FAULTS = FAULT_KINDS.filter((kind) => !["lost", "hook", "stepDown"].includes(kind));

const cluster = requiredFields({ size: integer(1, 5) });
export type ClusterPlan = Of<typeof cluster>;

const program = requiredFields({
  api: oneOf(["clerk", "etcd"]),
  /** The addresses with which the program starts: of one member, of all, or of all and of a former member. */
  addresses: oneOf(["one", "all", "outdated"]),
  /** If true, a Clerk also watches its key, and competes for the store's lock. */
  coordinates: boolean,
});
export type ProgramPlan = Of<typeof program>;

const store = requiredFields({
  /** The cluster to which programs connect. In a sharded store it holds the map. */
  home: cluster,
  /** The number of shards, or 0 for a plain store. */
  shards: integer(0, 16),
  /** Whether the map's cluster is a shard group too. */
  isHomeGroup: boolean,
  /** The further clusters of a sharded store. */
  groups: listOf(cluster, "clusters"),
  programs: listOf(program, "programs"),
});
export type StorePlan = Of<typeof store>;

const step = requiredFields({
  kind: oneOf(STEP_KINDS),
  /**
   * Seeds the step's choices, such as the cluster and the member. So they do not depend on the other steps' random
   * numbers.
   */
  choices: integer(),
  /** The pause before the step. */
  pauseMs: ms,
  /** If true, the next step does not wait for this one, unless both need the same cluster. */
  overlaps: boolean,
  /** The faults during the step. Their times count from its start. */
  faults: listOf(faultPlan, "faults"),
});
export type StepPlan = Of<typeof step>;

const fleetPlan = requiredFields(
  {
    seed: integer(),
    engine: oneOf(ENGINE_NAMES),
    /** The size of the pool. */
    machines: integer(1, 64),
    electionTimeout: integer(100),
    maxRaftState: integer(1000),
    network: networkPlan,
    disk: diskPlan,
    stores: listOf(store, "stores"),
    steps: listOf(step, "steps"),
  },
  {
    about: nonEmpty,
    verifyInterval: integer(),
    clocks: clockPlan,
    dns: dnsPlan,
    heapsMib: heapsPlan,
    /** If true, the nodes ignore `maxRaftState`, and take an early snapshot every few writes. */
    earlySnapshots: boolean,
    /** From the last step on, every sync takes this much longer. */
    slowSyncMs: ms,
  },
);

/**
 * Everything that decides a run of a fleet: stores on a pool of machines, and what an operator does with them. It is
 * JSON.
 */
export type FleetPlan = Of<typeof fleetPlan>;

/** @throws InvalidArgumentError naming the field */
export function checkFleetPlan(value: unknown): FleetPlan {
  const plan = fleetPlan(value, "");
  const needed = machinesOf(plan.stores);
  if (needed > plan.machines) throw new InvalidArgumentError(`machines must be at least ${needed}, for all clusters`);
  for (const [i, { shards, groups, isHomeGroup, programs }] of plan.stores.entries()) {
    const hasGroups = isHomeGroup || groups.length > 0;
    if (hasGroups !== shards > 0) {
      throw new InvalidArgumentError(`stores[${i}] needs both shards and groups, or neither`);
    }
    if (shards > 0 && programs.some(({ api }) => api === "etcd")) {
      throw new InvalidArgumentError(`stores[${i}] is sharded, so its programs cannot use etcd's API`);
    }
  }
  for (const [i, { faults }] of plan.steps.entries()) {
    for (const [j, { kind }] of faults.entries()) oneOf(FLEET_FAULTS)(kind, `steps[${i}].faults[${j}].kind`);
  }
  return plan;
}

export function machinesOf(stores: readonly StorePlan[]): number {
  return stores.flatMap(({ home, groups }) => [home, ...groups]).reduce((sum, { size }) => sum + size, 0);
}

/** Summarizes a plan in one line. */
export function describeFleet(plan: FleetPlan): string {
  const { clocks, dns, earlySnapshots, engine, heapsMib, machines, slowSyncMs, stores, steps } = plan;
  const storeOf = ({ home, groups, shards }: StorePlan): string =>
    `${shards === 0 ? "a store" : `${shards} shards`} on ${[home, ...groups].map(({ size }) => size).join(" + ")}`;
  const faults = steps.reduce((sum, each) => sum + each.faults.length, 0);
  return [
    `${machines} machines of ${engine}`,
    ...stores.map(storeOf),
    `steps: ${steps.map(({ kind }) => kind).join(", ") || "none"}`,
    ...describeHeaps(heapsMib),
    ...describeClocks(clocks),
    ...describeDns(dns),
    ...(earlySnapshots === true ? ["early snapshots"] : []),
    ...(slowSyncMs === undefined ? [] : [`syncs of ${slowSyncMs} ms in the end`]),
    `${faults} faults`,
  ].join("; ");
}

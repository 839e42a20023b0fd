// Generates a fleet's plan from a seed: its stores, the operator's steps, and the faults during each step.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import { chance, generateDisk, generateFaults, generateNetwork, pick, type EngineName, type Fault } from "../index.js";
import { FOLLOWER_READ_FAULTS, generateClocks, generateDns, generateHeaps } from "../index.js";
import { SHARD_STEPS, STEP_KINDS, STEP_WEIGHTS, type StepKind } from "./features.js";
import { FAULT_SERVERS, FLEET_FAULTS, machinesOf, type ClusterPlan, type FleetPlan } from "./plan.js";
import type { ProgramPlan, StepPlan, StorePlan } from "./plan.js";

/** Suspends and wrong wall clocks end within this time after the first step has begun. */
const CLOCK_WINDOW_MS = 8000;
/** A step's faults begin within this time, which is about as long as a member change takes. */
const FAULT_WINDOW_MS = 1000;
/** `generateFaults` leaves this much time free at both ends of its window. A step's faults are shifted back by it. */
const FIRST_FAULT_MS = 100;
const LARGE_LOG_BYTES = 1 << 20;
/** The operator's commands have their default timeouts, which a resolver that stays slow would exceed. */
const DNS_BOUNDS = { withinMs: 15_000, deadNameMs: 5000, mayStaySlow: false };

/** Generates the plan of a seed. Both engines get the same plan. */
export function generateFleetPlan(seed: number, engine: EngineName = "raft"): FleetPlan {
  const root = forkRandom(new SeededRandom(seed), "fleet");
  const random = forkRandom(root, "stores");
  const isSharded = chance(random, 0.45);
  const stores = [isSharded ? generateShardedStore(random) : generateStore(random)];
  if (chance(random, isSharded ? 0.15 : 0.6)) stores.push(generateStore(random));
  const clocks = generateClocks(seed, CLOCK_WINDOW_MS);
  const dns = generateDns(seed, DNS_BOUNDS);
  const lasting = forkRandom(root, "lasting conditions");
  const plan: FleetPlan = {
    seed,
    engine,
    ...(dns && { dns }),
    // A small pool makes the operator reuse machines soon.
    machines: machinesOf(stores) + random.int(2, 3),
    electionTimeout: pick(random, [500, 1000, 1000]),
    maxRaftState: pick(random, [2000, 2000, LARGE_LOG_BYTES]),
    verifyInterval: pick(forkRandom(root, "verify"), [1000, 3000, 8000]),
    // Packets are lost only during a fault, because TCP turns a loss into delays that are close to an election timeout.
    network: { ...generateNetwork(forkRandom(root, "network")), loss: 0, slow: 0 },
    disk: { ...generateDisk(forkRandom(root, "disk")), slowRate: 0 },
    stores,
    steps: generateSteps(forkRandom(root, "steps"), stores),
    ...generateHeaps(seed),
    ...(clocks && { clocks }),
    ...(chance(lasting, 0.15) && { slowSyncMs: pick(lasting, [400, 700, 1100]) }),
  };
  // An early snapshot is one that a node takes to shorten its next replay. It needs the large log, because a node that
  // keeps only part of a tiny log in memory takes none.
  return plan.maxRaftState === LARGE_LOG_BYTES && chance(lasting, 0.5) ? { ...plan, earlySnapshots: true } : plan;
}

function generateCluster(random: Random, sizes: readonly number[]): ClusterPlan {
  return { size: pick(random, sizes) };
}

function generateProgram(random: Random, api: ProgramPlan["api"]): ProgramPlan {
  return { api, addresses: pick(random, ["one", "all", "outdated"]), coordinates: chance(random, 0.5) };
}

function generateStore(random: Random): StorePlan {
  const programs = [generateProgram(random, "clerk"), generateProgram(random, pick(random, ["clerk", "etcd", "etcd"]))];
  const home = generateCluster(random, [1, 2, 3, 3, 3]);
  return { home, shards: 0, isHomeGroup: false, groups: [], programs };
}

function generateShardedStore(random: Random): StorePlan {
  const cluster = (): ClusterPlan => generateCluster(random, [1, 1, 1, 2, 3]);
  const isHomeGroup = chance(random, 0.6);
  const groups = Array.from({ length: isHomeGroup ? 1 : random.int(1, 2) }, cluster);
  const programs = [generateProgram(random, "clerk"), generateProgram(random, "clerk")];
  return { home: cluster(), shards: random.int(2, 3), isHomeGroup, groups, programs };
}

function generateSteps(random: Random, stores: readonly StorePlan[]): StepPlan[] {
  const isPossible = (kind: StepKind): boolean => {
    if (kind === "rotateSecret") return false;
    return !SHARD_STEPS.includes(kind) || stores.some(({ shards }) => shards > 0);
  };
  // Each kind is left out of some plans, so that the others come more often and meet (swarm testing).
  const kinds = STEP_KINDS.filter((kind) => isPossible(kind) && (kind === "replace" || chance(random, 0.6)));
  const weighted = kinds.flatMap((kind) => Array.from({ length: STEP_WEIGHTS[kind] }, () => kind));
  const faultRate = pick(random, [0, 0.4, 0.4, 0.8]);
  const hasEtcd = stores.some(({ programs }) => programs.some(({ api }) => api === "etcd"));
  const steps = Array.from({ length: random.int(4, 7) }, (_, i): StepPlan => {
    const own = forkRandom(random, `step ${i}`);
    return {
      kind: pick(own, weighted),
      choices: own.int(0, 1e6),
      pauseMs: pick(own, [0, 0, 50, own.int(0, 1500)]),
      overlaps: chance(own, 0.3),
      faults: chance(own, faultRate) ? generateStepFaults(own, hasEtcd) : [],
    };
  });
  // A rotation of the nodes' secret concerns the whole fleet, so it comes in addition to the steps of the single
  // clusters.
  const rotation = forkRandom(random, "rotation");
  if (!chance(rotation, 0.15)) return steps;
  const faults = chance(rotation, faultRate) ? generateStepFaults(rotation, hasEtcd) : [];
  const step = { kind: "rotateSecret", choices: rotation.int(0, 1e6), pauseMs: 0, overlaps: false, faults } as const;
  return steps.toSpliced(rotation.int(0, steps.length - 1), 0, step);
}

/**
 * Picks up to three of the faults that a run of a single cluster would have. If a program uses etcd's API, which reads
 * from followers, it adds faults that make followers stale.
 */
function generateStepFaults(random: Random, hasEtcd: boolean): Fault[] {
  const context = {
    servers: FAULT_SERVERS,
    chaosMs: FAULT_WINDOW_MS + 2 * FIRST_FAULT_MS,
    leaseReads: false,
    expendable: [],
  };
  const all = generateFaults(random, context).filter(({ kind }) => FLEET_FAULTS.includes(kind));
  const count = Math.min(all.length, random.int(1, 3));
  const picked = Array.from({ length: count }, () => all.splice(random.int(0, all.length - 1), 1)).flat();
  if (hasEtcd) picked.push(...generateFaults(random, context, FOLLOWER_READ_FAULTS));
  return picked.map((fault) => ({ ...fault, atMs: fault.atMs - FIRST_FAULT_MS })).sort((a, b) => a.atMs - b.atMs);
}

// Generates a "show": a plan that is paced for a person to watch.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import { defaultReplicaConfig } from "../../../consensus/index.js";
import { quietConditions } from "../../../sim/internal.js";
import { generateFault, TRANSIENT_FAULTS, FAULTS, type Fault, type FaultKind, type FaultContext } from "./faults.js";
import { generateClient, MIXES } from "./load.js";
import type { EngineName, Plan } from "./plan.js";
import { shuffled } from "./random.js";
import { RangeAt } from "./shape.js";

export interface ShowOptions {
  readonly seed: number;
  /** Default "raft". */
  readonly engine?: EngineName;
  readonly servers: number;
  readonly clients: number;
  /** The duration of fault injection. A short period follows in which the cluster must recover. */
  readonly chaosMs: number;
  /** Default: all kinds. */
  readonly faults?: readonly FaultKind[];
  /** The number of further machines that wait to be added. If it is set, a user can add and remove servers. */
  readonly spares?: number;
}

/** The initial fault-free period, which shows normal operation. */
const FIRST_CALM_MS = 1500;
const CALM_MS = [900, 1800] as const;
const FAULT_MS = [2000, 4000] as const;
/** A fault that would be over sooner is left out. */
const LEAST_FAULT_MS = 1000;
/** The total operations per second of all clients, assuming zero latency. */
const LOAD = 100;

/** The faults that degrade all links. They may overlap with a fault of another kind. */
export const NETWORK_FAULTS: readonly FaultKind[] = ["loss", "delay", "late", "duplicate"];
const LINKS: readonly FaultKind[] = ["partition", "isolateLeader", "cut", "flap"];
const PROCESSES: readonly FaultKind[] = ["crashLeader", "crash", "pauseLeader", "pause", "hook"];
const OTHERS = TRANSIENT_FAULTS.filter((kind) => ![...NETWORK_FAULTS, ...LINKS, ...PROCESSES].includes(kind));

/**
 * Generates a plan for a live demo: steady load, and one fault at a time besides network conditions, with fault-free
 * periods in between. All servers are healed in the end.
 */
export function generateShow(options: ShowOptions): Plan {
  const { seed, spares, chaosMs, faults = TRANSIENT_FAULTS, engine = "raft" } = options;
  const servers = options.servers + (spares ?? 0);
  const root = new SeededRandom(seed);
  const context = { servers: options.servers, chaosMs, leaseReads: false, expendable: [] };
  const random = forkRandom(root, "faults");
  const queue = (kinds: readonly FaultKind[]): FaultKind[] => {
    const wanted = kinds.filter((kind) => faults.includes(kind));
    return shuffled(random, wanted.length).map((i) => wanted[i] as FaultKind);
  };
  const networkFaults = queue(NETWORK_FAULTS);
  // One server alone has no links.
  const links = queue(options.servers === 1 ? [] : LINKS);
  const processes = queue(PROCESSES);
  const load = forkRandom(root, "load");
  const each = Math.ceil((chaosMs * LOAD) / 1000 / options.clients);
  const settings = {
    chaosMs,
    keys: 4,
    each,
    mix: MIXES[0]!,
    gaveUpRate: 0.1,
    renewRate: 0,
    pipelinedRate: 0,
    readerRate: 0,
  };
  return {
    seed,
    ...(engine !== "raft" && { engine }),
    servers,
    raft: defaultReplicaConfig,
    // The threshold is small, so that logs are compacted and lagging servers need snapshots within a 30-second demo.
    kv: { maxRaftState: 3000, maxSessions: 10_000, readMode: "barrier" },
    storage: { segmentBytes: 1 << 16, recordBytes: 1 << 20, diskFullRetryMs: 50 },
    disk: { writeMs: [0, 0], syncMs: [0.5, 3], slowRate: 0.01, slowMs: [10, 50], blockBytes: 4096 },
    network: { ...quietConditions, delayMs: [0.5, 5] },
    clients: Array.from({ length: options.clients }, (_, client) => ({
      ...generateClient(forkRandom(load, `client ${client}`), client, settings),
      untilMs: chaosMs,
    })),
    faults: [
      ...generateActs(random, [links, processes, links, processes, queue(OTHERS)], context),
      ...generateActs(random, [networkFaults], context),
    ].sort((a, b) => a.atMs - b.atMs),
    chaosMs,
    core: { servers: Array.from({ length: servers }, (_, i) => i), others: [] },
    limits: { livenessMs: 15_000, eventsPerSecond: 20_000 + 5000 * servers },
    interventions: [],
    ...(spares !== undefined && { members: { first: options.servers, changes: [] } }),
  };
}

/**
 * Generates consecutive faults, taking kinds from the queues in round-robin order. A used kind returns to its queue's
 * end.
 */
function generateActs(random: Random, queues: readonly FaultKind[][], context: FaultContext): Fault[] {
  const filled = queues.filter((queue) => queue.length > 0);
  const faults: Fault[] = [];
  let atMs = FIRST_CALM_MS;
  for (let turn = 0; filled.length > 0; turn++) {
    atMs += random.int(...CALM_MS);
    if (atMs + LEAST_FAULT_MS > context.chaosMs) break;
    const queue = filled[turn % filled.length] as FaultKind[];
    const kind = queue.shift() as FaultKind;
    queue.push(kind);
    const forMs = Math.min(random.int(...FAULT_MS), context.chaosMs - atMs);
    const isMomentary = FAULTS[kind].forMs[RangeAt.max] === 0;
    const when = { atMs, forMs: isMomentary ? 0 : forMs };
    let fault = generateFault(kind, random, context, when);
    while (!hasEffect(fault)) fault = generateFault(kind, random, context, when);
    faults.push({ ...fault, ...when });
    atMs += when.forMs;
  }
  return faults;
}

/** The fault generators may return a partition into one group, or no link to cut. Such a fault would show nothing. */
function hasEffect(fault: Fault): boolean {
  return "groups" in fault ? fault.groups.length > 1 : !("links" in fault) || fault.links.length > 0;
}

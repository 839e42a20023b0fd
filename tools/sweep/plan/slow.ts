// Plans whose disks and links stay slow after the chaos phase, while the run demands progress.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import type { GroupPlan, Plan } from "./plan.js";
import { chance, pick } from "./random.js";
import { scaleLoads } from "./scale.js";

const SHARE = 0.2;
const SYNC_MS = [400, 700, 1100, 3000];
/** Every operation takes seconds, which cost heartbeats, so the clients have only a few. */
const MAX_OPERATIONS = 10;
/**
 * How many syncs and round trips a run may take in addition: for any plan, and for each change of members or shards.
 */
const STEPS = 150;
const STEPS_PER_CHANGE = 100;
const CLEAN_UP_STEPS = 20;

/**
 * Makes some plans slow. Those that measure speed stay fast, and so do those whose leases are shorter than a slow sync.
 */
export function withSlowness(plan: Plan): Plan {
  const random = forkRandom(new SeededRandom(plan.seed), "lasting slowness");
  const { livenessMs, eventsPerSecond, firstAnswerMs: _, ...measured } = plan.limits;
  if (!chance(random, SHARE) || Object.keys(measured).length > 0 || hasLeases(plan)) return plan;

  const syncMs = pick(random, SYNC_MS);
  const delayMs = pick(random, [0, 0, 40, 150]);
  const { members, shards } = plan;
  const slowed = <T extends GroupPlan>(group: T): T =>
    slowGroup(random, shards ? withBarrierReads(group) : group, syncMs, delayMs);
  const changes = (members?.changes.length ?? 0) + (shards ? shards.count * (shards.changes.length + 1) : 0);
  const slowMs = (STEPS + STEPS_PER_CHANGE * changes) * (syncMs + 4 * delayMs);
  return {
    ...slowed(plan),
    ...(shards && { shards: { ...shards, groups: shards.groups.map(slowed) } }),
    clients: plan.clients.map((client) => ({ ...client, operations: client.operations.slice(0, MAX_OPERATIONS) })),
    limits: { livenessMs: livenessMs + slowMs, eventsPerSecond },
  };
}

function hasLeases(plan: Plan): boolean {
  return ["workers", "clocks", ...Object.keys(scaleLoads)].some((load) => load in plan);
}

/**
 * Makes a group read as a node does. If the movers' polls went through the log, they alone would overload its disks.
 */
function withBarrierReads<T extends GroupPlan>(group: T): T {
  return { ...group, kv: { ...group.kv, readMode: "barrier" } };
}

function slowGroup<T extends GroupPlan>(random: Random, group: T, syncMs: number, delayMs: number): T {
  const slowShare = pick(random, [0.5, 1]);
  const { maxPendingBytes: _, ...kv } = group.kv;
  return {
    ...group,
    slow: { delayMs, syncMs: Array.from({ length: group.servers }, () => (chance(random, slowShare) ? syncMs : 0)) },
    // With limits of a few bytes, each entry and each chunk of a snapshot would need a sync of its own.
    raft: { ...group.raft, maxInflightMessages: 64, maxInflightBytes: 1 << 20, snapshotChunkBytes: 300 },
    kv: { ...kv, maxSessions: 10_000 },
  };
}

/**
 * Returns the time that a slow group needs in addition to finish a snapshot, and to remove the files that it replaces.
 */
export function cleanUpMs({ slow }: GroupPlan): number {
  return slow === undefined ? 0 : CLEAN_UP_STEPS * (Math.max(...slow.syncMs) + slow.delayMs);
}

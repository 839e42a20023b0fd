// Makes disks and links stay slow after the faults have ended, while the run demands progress. It applies to some
// plans.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import type { GroupPlan, Plan } from "./plan.js";
import { chance, pick } from "./random.js";
import { MIN_LEADER_MS } from "./scale.js";
import { RangeAt } from "./shape.js";
import type { Task } from "./workers.js";

/** The fraction of the plans that become slow. */
const SHARE = 0.15;
const SYNC_MS = [400, 700, 1100, 3000];
/**
 * Every operation takes seconds, and the heartbeats of that time are costly to simulate. So each client has only a few
 * operations.
 */
const MAX_OPERATIONS = 10;
// The times below are counted in steps. A step is a slow sync and two slow round trips.
/** The next piece of work must finish within this many more steps. It may need a restart, an election and an expiry. */
const PROGRESS_STEPS = 40;
/**
 * A lease must outlast its own grant and an election, and a leader must get to write checkpoints of the running TTLs.
 */
const LEASE_STEPS = 8;
/** The run ends with a load of calls at a steady rate. It lasts this many steps, with `ROUNDS_PER_STEP` in each. */
const STEADY_STEPS = 16;
const ROUNDS_PER_STEP = 4;
const CLEAN_UP_STEPS = 20;

/** Makes some plans slow. Those that measure speed stay fast. */
export function withSlowness(plan: Plan): Plan {
  const random = forkRandom(new SeededRandom(plan.seed), "lasting slowness");
  const { livenessMs, eventsPerSecond, firstAnswerMs: _, ...measured } = plan.limits;
  if (!chance(random, SHARE) || Object.keys(measured).length > 0) return plan;

  const syncMs = pick(random, SYNC_MS);
  const delayMs = pick(random, [0, 0, 40, 150]);
  const { shards } = plan;
  const slowed = <T extends GroupPlan>(group: T): T =>
    slowGroup(random, shards ? withBarrierReads(group) : group, syncMs, delayMs);
  const stepMs = syncMs + 4 * delayMs;
  return {
    // Expiry has more to do if the servers have wall clocks.
    ...(!shards && { clocks: { machine: 0, faults: [], checks: [] } }),
    ...withLongerLeases(slowed(plan), LEASE_STEPS * stepMs),
    steadyLoad: { everyMs: stepMs / ROUNDS_PER_STEP, rounds: STEADY_STEPS * ROUNDS_PER_STEP },
    ...(shards && { shards: { ...shards, groups: shards.groups.map(slowed) } }),
    clients: plan.clients.map((client) => ({ ...client, operations: client.operations.slice(0, MAX_OPERATIONS) })),
    limits: { livenessMs: livenessMs + PROGRESS_STEPS * stepMs, eventsPerSecond },
  };
}

/** Extends the leases that clients renew. A key's TTL is extended only if it is meant to outlast several leaders. */
function withLongerLeases(plan: Plan, byMs: number): Plan {
  const { chaosMs, expiryLoad, jobLoad, queueLoad, workers } = plan;
  const longer = <T extends { readonly ttlMs: number }>(part: T): T => ({ ...part, ttlMs: part.ttlMs + byMs });
  const longerTask = (task: Task): Task => (task.kind === "lock" || task.kind === "attach" ? longer(task) : task);
  const bursts = expiryLoad?.bursts.map((burst) =>
    burst.atMs >= chaosMs && burst.ttlMs > MIN_LEADER_MS ? { ...burst, ttlMs: burst.ttlMs + 3 * byMs } : burst,
  );
  return {
    ...plan,
    ...(workers && { workers: workers.map((worker) => ({ ...worker, errands: worker.errands.map(longerTask) })) }),
    ...(queueLoad && { queueLoad: { ...longer(queueLoad), waiters: queueLoad.waiters.slice(0, MAX_OPERATIONS) } }),
    ...(jobLoad && { jobLoad: longer(jobLoad) }),
    ...(bursts && { expiryLoad: { ...expiryLoad, bursts } }),
  };
}

/**
 * Makes a group serve reads through a read barrier instead of its log, as a real node does. The processes that move
 * shards poll the groups. If those reads went through the log, they alone would overload the disks.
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
    raft: {
      ...group.raft,
      maxAppendBytes: 64 << 10,
      maxInflightMessages: 64,
      maxInflightBytes: 1 << 20,
      snapshotChunkBytes: 300,
    },
    storage: { ...group.storage, segmentBytes: Math.max(group.storage.segmentBytes, 8192) },
    // A client replaces a session that has been idle for a third of `sessionIdleMs`. If that were less than a slow
    // write takes, each write would need a second log entry.
    kv: { ...kv, maxSessions: 10_000, sessionIdleMs: 3 * PROGRESS_STEPS * (syncMs + 4 * delayMs) },
  };
}

/**
 * Returns the time that a slow group needs in addition to finish a snapshot, and to remove the files that it replaces.
 */
export function cleanUpMs({ slow }: GroupPlan): number {
  return slow === undefined ? 0 : CLEAN_UP_STEPS * (Math.max(...slow.syncMs) + slow.delayMs);
}

/** Returns how much longer a leader of a slow group must serve until it has written checkpoints. */
export function slowLeaderMs({ slow }: GroupPlan): number {
  return slow === undefined ? 0 : LEASE_STEPS * (Math.max(...slow.syncMs) + 4 * slow.delayMs);
}

/** Returns the longest time of a write and its sync after healing. */
export function syncMsOf({ disk, slow }: GroupPlan): number {
  return disk.writeMs[RangeAt.max] + disk.syncMs[RangeAt.max] + Math.max(0, ...(slow?.syncMs ?? []));
}

/** Returns the longest round trip after healing. */
export function roundTripMsOf({ far = [], network, slow }: Plan): number {
  const distanceMs = far.reduce((sum, { delayMs }) => sum + delayMs, 0);
  return 2 * (network.delayMs[RangeAt.max] + distanceMs + (slow?.delayMs ?? 0));
}

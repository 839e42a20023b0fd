// Generates the scale loads of a plan. These are small versions of workloads that are hard on a store at scale, such as
// many equal TTLs or a long lock queue. scale.ts has their format.
//
// An ordinary plan has only random faults, which end at `chaosMs`, and a few clients of single keys. A burst is a group
// of calls that are made together.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import { FOLLOWER_READ_FAULTS, generateFaults, isClockFault } from "./faults.js";
import { chance, pick } from "./random.js";
import {
  MIN_LEADER_MS,
  POPULAR_READS,
  POPULAR_WRITES,
  SHARED_KEYS,
  WHOLE_HISTORY_BYTES,
  type EtcdCall,
  type Burst,
  type ClockError,
  type DowntimePlan,
  type LateWatchPlan,
  type PopularCall,
  type WaiterPlan,
  type WritesPlan,
} from "./scale.js";
import type { Plan } from "./plan.js";

const KB = 1024;
const HOUR_MS = 3_600_000;

/** The fraction of the ordinary plans that get a scale load. */
const SHARE = 0.2;

/** Each adds one load to an ordinary plan. */
const SCALE_SCENARIOS = {
  expiring: addExpiryLoad,
  queued: addQueueLoad,
  watched: addWatchLoad,
  scheduled: addJobLoad,
  popular: addPopularLoad,
} satisfies Readonly<Record<string, (random: Random, plan: Plan) => Plan>>;

export type ScaleScenarioName = keyof typeof SCALE_SCENARIOS;

export function isScaleScenario(name: string | undefined): name is ScaleScenarioName {
  return name !== undefined && Object.hasOwn(SCALE_SCENARIOS, name);
}

/** Adds the named load to an ordinary plan. Without a name, most plans stay as they are. */
export function withScaleLoad(root: Random, plan: Plan, name?: ScaleScenarioName): Plan {
  const random = forkRandom(root, "scale loads");
  const chosen = name ?? generateName(random);
  return chosen === null ? plan : SCALE_SCENARIOS[chosen](forkRandom(random, chosen), withCapacity(plan));
}

/** One random number decides both whether a plan gets a load, and which. */
function generateName(random: Random): ScaleScenarioName | null {
  const roll = random.next();
  if (roll >= SHARE) return null;
  const names = Object.keys(SCALE_SCENARIOS) as ScaleScenarioName[];
  return names[Math.floor((roll / SHARE) * names.length)] ?? null;
}

/**
 * Gives some sharded plans a scale load. Their groups keep their settings, except for `maxReplyBytes`, which also sizes
 * the parts in which a shard is copied.
 */
export function withShardedScaleLoad(plan: Plan): Plan {
  const { kv, seed, shards } = plan;
  // Scale loads are checked against a reference model, which does not implement the store's size limits.
  if (shards === undefined || [plan, ...shards.groups].some((group) => group.kv.limits !== undefined)) return plan;
  // The generators also adapt the settings, clients and faults, for an unsharded store. Only their load is taken.
  const loaded = withScaleLoad(new SeededRandom(seed), plan);
  if (loaded === plan) return plan;

  const { expiryLoad, jobLoad, popularLoad, queueLoad, watchLoad } = loaded;
  const largerReplies = { maxReplyBytes: 8 * KB };
  return {
    ...plan,
    kv: { ...kv, ...largerReplies },
    shards: { ...shards, groups: shards.groups.map((group) => ({ ...group, kv: { ...group.kv, ...largerReplies } })) },
    // A sharded store supports only the bursts of the expiry load, and not its outages or leader restarts.
    ...(expiryLoad && { expiryLoad: { bursts: expiryLoad.bursts } }),
    ...(jobLoad && { jobLoad }),
    ...(popularLoad && { popularLoad }),
    ...(queueLoad && { queueLoad }),
    ...(watchLoad && { watchLoad }),
  };
}

/**
 * Removes the wall-clock errors from the expiry load. It is for plans whose members change, because the cluster may
 * then shrink until too few right clocks are left to outvote the wrong one.
 */
export function withRightClocks(plan: Plan): Plan {
  const { expiryLoad } = plan;
  if (expiryLoad?.downtime === undefined) return plan;
  const downtime = { ...expiryLoad.downtime, clockErrors: [], outageErrorMs: 0 };
  return { ...plan, expiryLoad: { ...expiryLoad, downtime } };
}

/** Lifts the tiny limits of an ordinary plan, under which hundreds of keys would take minutes to replicate. */
function withCapacity(plan: Plan): Plan {
  const { clients, faults, kv, limits, raft } = plan;
  return {
    ...plan,
    raft: { ...raft, maxAppendBytes: 64 * KB, maxInflightBytes: 1024 * KB, snapshotChunkBytes: 4 * KB },
    kv: {
      maxRaftState: kv.maxRaftState < 0 ? -1 : 2 * KB + 2 * kv.maxRaftState,
      maxSessions: 10_000,
      readMode: kv.readMode,
      historyBytes: 4 * KB,
    },
    storage: { ...plan.storage, segmentBytes: 8 * KB, recordBytes: 1024 * KB },
    clients: clients.slice(0, 1),
    // A leader whose clock runs fast may end any lease early, which would excuse the defects that these loads look for.
    faults: faults.filter((fault) => !isClockFault(fault)),
    limits: { livenessMs: limits.livenessMs + 30_000, eventsPerSecond: limits.eventsPerSecond },
  };
}

/** Adds bursts of keys that have the same TTL. */
function addExpiryLoad(random: Random, plan: Plan): Plan {
  const { chaosMs } = plan;
  // A burst puts `count` keys, numbered from `first`. The ranges overlap, so some keys get a new TTL before the old one
  // has run out.
  const burst = (atMs: number, ttlMs: number): Burst => ({
    atMs,
    first: random.int(0, 100),
    count: random.int(20, 80),
    ttlMs,
  });
  const bursts = Array.from({ length: random.int(1, 2) }, () => burst(random.int(0, chaosMs), random.int(50, 2500)));

  // After the faults, the load may restart each leader once it has served for `leaderMs`. One more burst has a longer
  // TTL than that, so its keys expire only if successive leaders add up their time. Another burst has a short TTL,
  // which must not wait behind the long one.
  const leaderMs = random.int(MIN_LEADER_MS, 1000);
  bursts.push(burst(chaosMs, random.int(2 * leaderMs, 3 * leaderMs)));
  if (chance(random, 0.5)) bursts.push(burst(chaosMs, random.int(50, 300)));
  return {
    ...plan,
    // This also bounds a log entry of expiries, at 12 bytes a key. An entry then expires 25 to 50 keys, so a burst
    // needs several entries.
    kv: { ...plan.kv, maxReplyBytes: random.int(300, 600) },
    expiryLoad: {
      bursts,
      ...(chance(random, 0.6) && { leaderMs }),
      ...(chance(random, 0.5) && { downtime: generateDowntime(random, plan) }),
    },
  };
}

/**
 * Generates an outage of the whole cluster, whose length the servers must count towards the TTLs. They measure it by
 * their wall clocks, so one of those is wrong during the chaos phase (`clockErrors`), and may be wrong around the
 * outage.
 */
function generateDowntime(random: Random, { chaosMs, servers }: Plan): DowntimePlan {
  // A lone server has to trust its clock.
  const errorMs = (): number => (servers === 1 ? 0 : pick(random, [1, -1]) * pick(random, [1000, HOUR_MS]));
  const clockErrors = Array.from({ length: random.int(1, 2) }, (): ClockError => {
    const atMs = pick(random, [0, random.int(0, chaosMs)]);
    return { atMs, forMs: random.int(0, chaosMs - atMs), byMs: errorMs() };
  });
  const outage = { outageMs: random.int(1500, 3000), outageErrorMs: chance(random, 0.5) ? errorMs() : 0 };
  return { server: random.int(0, servers - 1), clockErrors, ...outage };
}

/** Adds a long queue of waiters for one lock or semaphore. */
function addQueueLoad(random: Random, plan: Plan): Plan {
  const startMs = random.int(0, plan.chaosMs >> 1);
  const cancelRate = pick(random, [0, 0.2, 0.5]);
  const waiters = Array.from({ length: random.int(12, 32) }, (): WaiterPlan => {
    const cancel = { afterMs: random.int(1, 1500), by: pick(random, ["abort", "timeout"] as const) };
    const times = { atMs: startMs + pick(random, [0, random.int(0, 1000)]), holdMs: pick(random, [0, 20, 200]) };
    return { ...times, ...(chance(random, cancelRate) && { cancel }) };
  });
  const permits = pick(random, [1, 1, 2, 5]);
  return { ...plan, queueLoad: { permits, ttlMs: random.int(1500, 4000), clerks: random.int(1, 3), waiters } };
}

/** The prefixes overlap, as "a/" and "a/b/" do, so that one change concerns watches of several prefixes. */
const WRITTEN_PREFIXES = ["a/", "a/b/", "ab/", "c/"];
const WATCHED_PREFIXES = ["", "a", "a/0", "a/b/1", "c/0", "quiet/", ...WRITTEN_PREFIXES];
const WRITE_KINDS = ["put", "put", "put", "append", "append", "delete", "deleteRange", "compare"] as const;

/** Adds many watches, which begin late and must catch up with earlier writes. */
function addWatchLoad(random: Random, plan: Plan): Plan {
  const { chaosMs } = plan;
  // The store scans its history for a watch that is up to 128 changes behind, and otherwise uses an index by key. Most
  // runs write more than that, to test both.
  const writes = Array.from({ length: random.int(12, 20) }, (): WritesPlan => {
    const kind = pick(random, WRITE_KINDS);
    const count = kind === "deleteRange" ? 1 : random.int(1, kind === "put" || kind === "append" ? 40 : 8);
    const prefix = pick(random, WRITTEN_PREFIXES);
    return { atMs: random.int(0, chaosMs), kind, prefix, keys: random.int(1, 6), count };
  });

  const watches = Array.from({ length: random.int(10, 24) }, (): LateWatchPlan => {
    const cancel = { afterMs: random.int(0, 1500), by: pick(random, ["abort", "return"] as const) };
    return {
      atMs: random.int(0, chaosMs + 2000),
      prefix: pick(random, WATCHED_PREFIXES),
      behind: pick(random, [0, random.int(1, 30), random.int(130, 200)]),
      listsFirst: chance(random, 0.5),
      hearsProgress: chance(random, 0.3),
      paceMs: pick(random, [0, 0, 5, 200]),
      ...(chance(random, 0.3) && { cancel }),
    };
  });

  const historyBytes = pick(random, [8, 40, 1000]) * KB;
  // Small replies make a watch catch up in several pages. The largest revision still fits into one.
  const replyLimit = chance(random, 0.5) ? { maxReplyBytes: 8 * KB } : {};
  return { ...plan, kv: { ...plan.kv, historyBytes, ...replyLimit }, watchLoad: { writes, watches } };
}

/** Adds clients that overlap reads and writes of a single key. */
function addPopularLoad(random: Random, plan: Plan): Plan {
  const clerks = random.int(2, 3);
  const timeoutRate = pick(random, [0, 0, 0.15]);
  const burst = (): PopularCall[] => {
    // A Clerk (the client) speeds up overlapping calls of one key, but some kinds of calls make all later ones wait. So
    // most bursts have only a few kinds, or they would not reach those fast paths.
    const reads = ["get" as const, ...POPULAR_READS.filter(() => chance(random, 0.4))];
    const mainWrite = pick(random, ["put", "put", "increment", "append"] as const);
    const writes = [mainWrite, mainWrite, ...POPULAR_WRITES.filter(() => chance(random, 0.3))];
    const gapMs = pick(random, [0, 3, 20, 100]);
    let atMs = random.int(0, plan.chaosMs);
    return Array.from({ length: random.int(8, 24) }, () => {
      if (chance(random, 0.5)) atMs += random.int(0, gapMs);
      const isRead = chance(random, 0.5);
      return {
        atMs,
        clerk: chance(random, 0.7) ? 0 : random.int(1, clerks - 1),
        kind: isRead ? pick(random, reads) : pick(random, writes),
        ...(chance(random, timeoutRate) && { timeoutMs: random.int(1, 300) }),
        ...(isRead && chance(random, 0.25) && { asksRevision: true }),
      };
    });
  };
  const calls = Array.from({ length: random.int(3, 6) }, burst).flat();
  return { ...plan, popularLoad: { clerks, calls: calls.sort((a, b) => a.atMs - b.atMs) } };
}

/** Adds a periodic job. Several client machines, its "runners", compete to run it, and the first has a wrong clock. */
function addJobLoad(random: Random, plan: Plan): Plan {
  const { chaosMs } = plan;
  const periodMs = random.int(200, 600);
  const clockErrors = Array.from({ length: random.int(1, 2) }, (): ClockError => {
    const sizeMs = pick(random, [random.int(1, 4 * periodMs), HOUR_MS, 30 * 24 * HOUR_MS]);
    const atMs = pick(random, [0, random.int(0, chaosMs), random.int(0, chaosMs)]);
    return { atMs, forMs: random.int(1500, 6000), byMs: chance(random, 0.7) ? sizeMs : -sizeMs };
  });
  // The runner with the wrong clock mostly joins first, so that it holds the job.
  const runners = Array.from({ length: random.int(2, 3) }, (_, i) => ({
    atMs: i === 0 && chance(random, 0.7) ? 0 : random.int(0, 1500),
  }));
  const times = { periodMs, offsetMs: random.int(0, periodMs), ttlMs: random.int(500, 2000) };
  return { ...plan, jobLoad: { ...times, runners, clockErrors } };
}

// ---- the etcd load, which generate.ts adds separately ---------------------------------------------------------------

/**
 * How often each kind of call is picked. "clerk" is a call of kvraft's own API, on keys that etcd's clients use too.
 */
const ETCD_WEIGHTS = { write: 6, read: 2, clerk: 3, grant: 2, revoke: 1, compact: 1 };
const ETCD_CALLS = Object.entries(ETCD_WEIGHTS).flatMap(([kind, weight]) => Array<string>(weight).fill(kind));

/** Adds clients of etcd's API to a plan, whose members may change. */
export function withEtcdLoad(random: Random, ordinary: Plan): Plan {
  // This load needs the larger limits, but it keeps the ordinary plan's frequent snapshots, and all its faults.
  const plan = withCapacity(ordinary);
  const { chaosMs, kv } = plan;
  const timed = () => ({ atMs: random.int(0, chaosMs), seed: random.int(0, 1e9) });
  const calls = Array.from({ length: random.int(40, 100) }, (): EtcdCall => ({
    ...timed(),
    kind: pick(random, ETCD_CALLS) as EtcdCall["kind"],
  }));
  const watches = Array.from({ length: random.int(2, 5) }, timed);
  const keepsWholeHistory = chance(random, 0.7);

  // These faults withhold new entries from a follower, which must not serve stale reads meanwhile.
  const context = { servers: plan.servers, chaosMs, leaseReads: false, expendable: [] };
  const followerFaults = generateFaults(random, context, FOLLOWER_READ_FAULTS);

  // If the store keeps its whole history, a Clerk watches the shared keys from the first revision on.
  const watcher = { prefix: SHARED_KEYS, hearsProgress: true, paceMs: 0, isFromStart: true, breaks: [] };
  return {
    ...plan,
    kv: {
      ...kv,
      historyBytes: keepsWholeHistory ? WHOLE_HISTORY_BYTES : 4 * KB,
      maxRaftState: ordinary.kv.maxRaftState,
      // Reads and watches must wait while a snapshot is being restored.
      ...(ordinary.kv.snapshotPartMs !== undefined && { snapshotPartMs: 10 }),
    },
    faults: [...ordinary.faults, ...followerFaults].sort((a, b) => a.atMs - b.atMs),
    // In some runs an etcd command is the first to reach the empty store.
    ...(chance(random, 0.3) && { clients: [] }),
    ...(keepsWholeHistory && { watchers: [watcher] }),
    etcdLoad: { calls, watches },
  };
}

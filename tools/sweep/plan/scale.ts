// The format of the scale loads in a plan. These are small versions of the loads that are hard on a store at scale:
// many equal TTLs, a long lock queue, many late watches, a popular key, and a periodic job beside a wrong wall clock.
// The clients of etcd's API are added in the same way. scale-scenarios.ts generates them.

import { requiredFields, listOf, number, oneOf, integer, boolean } from "../../../runtime/index.js";
import { ms, text, type Of } from "./shape.js";

/** The keys of TTL bursts and of watched writes begin with these. */
export const EXPIRING = "ttl/";
export const WATCHED = "w/";
/** The only key of the popular load. */
export const POPULAR_KEY = "popular/key";
/**
 * The keys of the etcd load begin with this. They sort after all others, so a delete without an end touches only them.
 */
export const ETCD_KEYS = "~";
/** The prefix of the keys that both etcd's clients and a Clerk use. */
export const SHARED_KEYS = `${ETCD_KEYS}/`;

/** A history of this size holds all changes of a run with the etcd load. */
export const WHOLE_HISTORY_BYTES = 1 << 20;

/** A leader that serves this long has logged more than half of that time in its checkpoints of the TTLs. */
export const MIN_LEADER_MS = 800;

const count = integer(1, 10_000);
const ttlMs = integer(1, 1e6);
/** A lease that its owner renews lasts at least 100 ms. */
const renewedTtlMs = integer(100, 1e6);
const clerks = integer(1, 100);

/** Puts the keys numbered from `first` on, all at once and with the same TTL. */
const burst = requiredFields({ atMs: ms, first: integer(), count, ttlMs });
export type Burst = Of<typeof burst>;

const offsetMs = number(-1e12, 1e12);

/** A wall clock is ahead by `byMs` for a while, or behind if that is negative. */
const clockError = requiredFields({ atMs: ms, forMs: ms, byMs: offsetMs });
export type ClockError = Of<typeof clockError>;

/**
 * The servers have wall clocks, and that of `server` has the `clockErrors`. After healing (the end of the faults), the
 * cluster is down for `outageMs`. Meanwhile one clock is off by `outageErrorMs`: the last leader's if that is negative,
 * and otherwise that of `server`.
 */
const downtime = requiredFields({
  server: integer(),
  clockErrors: listOf(clockError, "clock errors"),
  outageMs: integer(1500, 1e6),
  outageErrorMs: offsetMs,
});
export type DowntimePlan = Of<typeof downtime>;

const expiryLoad = requiredFields(
  { bursts: listOf(burst, "bursts") },
  {
    /**
     * After healing, each leader is restarted once it has served this long, until the keys have expired. Default: no
     * restarts.
     */
    leaderMs: integer(MIN_LEADER_MS, 1e6),
    /** Default: the servers have no wall clocks, so downtime does not count. */
    downtime,
  },
);
export type ExpiryPlan = Of<typeof expiryLoad>;

const waiter = requiredFields(
  { atMs: ms, holdMs: ms },
  {
    /** It stops waiting after this time. Default: never. */
    cancel: requiredFields({ afterMs: integer(1, 1e6), by: oneOf(["abort", "timeout"]) }),
  },
);
export type WaiterPlan = Of<typeof waiter>;

/** One lock, or a semaphore if it has several permits. The waiters are spread evenly over the clerks. */
const queueLoad = requiredFields({
  permits: integer(1, 100),
  ttlMs: renewedTtlMs,
  clerks,
  waiters: listOf(waiter, "waiters"),
});
export type QueuePlan = Of<typeof queueLoad>;

/**
 * Makes `count` changes at once, going round the first `keys` keys of a prefix. `compare` makes them in one revision.
 */
const writes = requiredFields({
  atMs: ms,
  kind: oneOf(["put", "append", "delete", "deleteRange", "compare"]),
  prefix: text,
  keys: count,
  count,
});
export type WritesPlan = Of<typeof writes>;

const lateWatch = requiredFields(
  {
    atMs: ms,
    prefix: text,
    /** It begins this many revisions in the past. */
    behind: integer(),
    /** It first lists its keys as they were at that revision. */
    listsFirst: boolean,
    hearsProgress: boolean,
    /** The time that its reader takes for each item. */
    paceMs: ms,
  },
  {
    /**
     * It is cancelled after this time, by its signal or by the `return` of its iterator. Default: at the end of the
     * run.
     */
    cancel: requiredFields({ afterMs: ms, by: oneOf(["abort", "return"]) }),
  },
);
export type LateWatchPlan = Of<typeof lateWatch>;

/** One clerk writes, and another has all the watches. Their prefixes are relative to `WATCHED`. */
const watchLoad = requiredFields({ writes: listOf(writes, "writes"), watches: listOf(lateWatch, "watches") });
export type WatchLoadPlan = Of<typeof watchLoad>;

/** One `every` job. Each runner has its own machine, and joins at `atMs`. The first has the `clockErrors`. */
const jobLoad = requiredFields({
  periodMs: integer(1, 1e4),
  offsetMs: integer(),
  ttlMs: renewedTtlMs,
  runners: listOf(requiredFields({ atMs: ms }), "runners"),
  clockErrors: listOf(clockError, "clock errors"),
});
export type JobPlan = Of<typeof jobLoad>;

export const POPULAR_READS = ["get", "getJSON", "read", "entry"] as const;
export const POPULAR_WRITES = ["put", "putFor", "append", "increment", "delete", "putIf", "touch", "compare"] as const;

const popularCall = requiredFields(
  { atMs: ms, clerk: integer(), kind: oneOf([...POPULAR_READS, ...POPULAR_WRITES]) },
  {
    timeoutMs: integer(1, 1e6),
    /** Whether a read passes `onRevision`, as every write does. */
    asksRevision: boolean,
  },
);
export type PopularCall = Of<typeof popularCall>;

/** Calls of one key, in the order of their times. No clerk waits for its earlier calls. */
const popularLoad = requiredFields({ clerks, calls: listOf(popularCall, "calls") });
export type PopularPlan = Of<typeof popularLoad>;

/** The seed selects the call's server and arguments. */
const etcdCall = requiredFields({
  atMs: ms,
  kind: oneOf(["write", "read", "compact", "grant", "revoke", "clerk"]),
  seed: integer(),
});
export type EtcdCall = Of<typeof etcdCall>;

/** The seed selects the watch's range and options, and the servers between which it moves. */
const etcdWatch = requiredFields({ atMs: ms, seed: integer() });

const etcdLoad = requiredFields({ calls: listOf(etcdCall, "calls"), watches: listOf(etcdWatch, "watches") });
export type EtcdPlan = Of<typeof etcdLoad>;

/** The optional fields of a plan. If one is absent, the run has no such load. */
export const scaleLoads = { expiryLoad, queueLoad, watchLoad, jobLoad, popularLoad, etcdLoad };
type ScaleLoads = { readonly [K in keyof typeof scaleLoads]?: Of<(typeof scaleLoads)[K]> } & {
  readonly servers: number;
};

/** Returns the number of client machines that the scale loads of a plan run on. */
export function scaleClientCount(plan: ScaleLoads): number {
  return (
    (plan.expiryLoad ? 1 : 0) +
    (plan.queueLoad?.clerks ?? 0) +
    (plan.watchLoad ? 2 : 0) +
    (plan.popularLoad?.clerks ?? 0) +
    (plan.jobLoad?.runners.length ?? 0) +
    (plan.etcdLoad ? 1 + plan.servers : 0)
  );
}

/** Whether any client runs beside those whose operations are in the history. */
export function hasFurtherClients(
  plan: ScaleLoads & { readonly workers?: unknown; readonly watchers?: unknown },
): boolean {
  return (plan.workers ?? plan.watchers) !== undefined || scaleClientCount(plan) > 0;
}

/** Returns a short description of each scale load. */
export function describeScaleLoads(plan: ScaleLoads): string[] {
  const { expiryLoad: expiry, queueLoad: queue, watchLoad: watch } = plan;
  const { jobLoad: job, popularLoad: popular, etcdLoad: etcd } = plan;
  return [
    expiry && `${countOf(expiry.bursts)} puts with a TTL${expiry.leaderMs === undefined ? "" : ", leaders restart"}`,
    expiry?.downtime && `an outage of ${expiry.downtime.outageMs} ms`,
    queue && `${queue.waiters.length} waiters for ${queue.permits === 1 ? "a lock" : `${queue.permits} permits`}`,
    watch && `${watch.watches.length} late watches of ${countOf(watch.writes)} writes`,
    job && `a job on ${job.runners.length} machines with ${job.clockErrors.length} clock errors`,
    popular && `${popular.calls.length} overlapping calls of one key`,
    etcd && `${etcd.calls.length} etcd calls and ${etcd.watches.length} etcd watches`,
  ].filter((description) => description !== undefined);
}

/** Returns about how many writes the scale loads of a plan make. */
export function scaleWriteCount(plan: ScaleLoads): number {
  // An etcd transaction is as large as several writes.
  const steps = 8 * (plan.etcdLoad?.calls.length ?? 0);
  return (
    steps +
    (plan.popularLoad?.calls.length ?? 0) +
    countOf(plan.expiryLoad?.bursts ?? []) +
    2 * (plan.queueLoad?.waiters.length ?? 0) +
    countOf(plan.watchLoad?.writes ?? [])
  );
}

function countOf(bursts: readonly { readonly count: number }[]): number {
  return bursts.reduce((sum, one) => sum + one.count, 0);
}
